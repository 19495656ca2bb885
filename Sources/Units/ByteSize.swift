extension BinaryInteger {
    /// This number of bytes in a human-readable form, such as `372 B`, `12 MB` or `1.5 GB`. The units are
    /// powers of 1024, as in Postgres.
    public var byteSize: String {
        let units = ["B", "kB", "MB", "GB", "TB"]
        let power = units.indices.last { magnitude >> (10 * $0) > 0 } ?? 0
        let tenths = Int(Double(magnitude) / Double(1 << (10 * power)) * 10 + 0.5)
        return
            "\(self < 0 ? "-" : "")\(tenths / 10)\(tenths % 10 == 0 ? "" : ".\(tenths % 10)") \(units[power])"
    }
}
