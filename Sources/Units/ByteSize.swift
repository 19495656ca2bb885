extension BinaryInteger {
    /// So many bytes for people, in powers of 1024 as Postgres counts: `372 B`, `12 MB`, `1.5 GB`.
    public var byteSize: String {
        let units = ["B", "kB", "MB", "GB", "TB"]
        let power = units.indices.last { magnitude >> (10 * $0) > 0 } ?? 0
        let tenths = Int(Double(magnitude) / Double(1 << (10 * power)) * 10 + 0.5)
        return
            "\(self < 0 ? "-" : "")\(tenths / 10)\(tenths % 10 == 0 ? "" : ".\(tenths % 10)") \(units[power])"
    }
}
