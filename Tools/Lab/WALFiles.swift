internal import Platform

/// The files in a data directory's pg_wal.
public struct WALFiles {
    private let path: String

    public init(in dataDirectory: String) { path = dataDirectory + "/pg_wal" }

    /// Sorted by timeline, then by number.
    public var segments: [String] {
        get throws { try Files.list(path).filter { $0.count == 24 && $0.allSatisfy(\.isHexDigit) }.sorted() }
    }

    /// Returns the newest timeline that has a segment, or else the newest that has a history file.
    public func newestTimeline(ofSegments: Bool) throws -> Int {
        let names = try Files.listIfPresent(path).filter {
            ofSegments ? $0.count == 24 : $0.hasSuffix(".history")
        }
        return names.compactMap { Int($0.prefix(8), radix: 16) }.max() ?? 1
    }

    /// Changes the first byte of `text` where the segments first have it.
    public func damage(at text: String) throws {
        for file in try segments.map({ "\(path)/\($0)" }) {
            guard let place = try Files.readAll(file, limit: 16 << 20).firstRange(of: text.utf8) else {
                continue
            }
            return try Files.overwrite(file, at: UInt64(place.lowerBound), with: [0])
        }
        throw LabError("no segment in \(path) has '\(text)'")
    }

    /// Adds segments of 16 MB far ahead of the newest one, where Postgres takes them for recycled ones.
    public func grow(to count: Int) throws {
        let present = try segments
        guard let timeline = present.last?.prefix(8) else { throw LabError("\(path) has no segment") }
        func hex(_ number: Int) -> String {
            String(("0000000" + String(number, radix: 16, uppercase: true)).suffix(8))
        }
        let names = (0..<count).map { "\(timeline)\(hex(0x1000 + $0 / 256))\(hex($0 % 256))" }
        let missing = names.filter { !present.contains($0) }.prefix(max(0, count - present.count))
        if missing.isEmpty { return }
        let script = "for file; do fallocate -l 16M $file || exit; done"
        try Tool.run(try Machine().asPostgres + ["sh", "-c", script, "sh"] + missing.map { "\(path)/\($0)" })
    }
}
