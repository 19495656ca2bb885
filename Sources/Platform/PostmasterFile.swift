/// The content of `postmaster.pid`, the lock file of a data directory. Postgres defines the lines in
/// miscadmin.h, starting with LOCK_FILE_LINE_PID.
///
/// The file does not prove that Postgres is running, because another process may have reused the PID.
public struct PostmasterFile {
    public static let name = "postmaster.pid"

    private let lines: [String]

    /// Reads `postmaster.pid` in the given data directory. Returns nil if the file cannot be read.
    public init?(in dataDirectory: String) {
        guard let text = try? Files.readText("\(dataDirectory)/\(Self.name)", limit: 1 << 14) else {
            return nil
        }
        lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
    }

    /// Returns a line of the file, counting from 1, or nil if the line does not exist yet. Postgres appends
    /// the later lines during its startup.
    private func line(_ number: Int) -> String? { number <= lines.count ? lines[number - 1] : nil }

    public var pid: Int32? { line(1).flatMap { Int32($0) } }
    public var dataDirectory: String? { line(2).flatMap { $0.isEmpty ? nil : $0 } }
    public var port: String? { line(4) }
    public var socketDirectory: String? { line(5) }
    public var listenAddress: String? { line(6) }
    /// The ID of Postgres's System V shared memory segment. Line 7 holds the segment's key, followed by this
    /// ID.
    public var sharedMemoryID: Int32? {
        line(7)?.split(separator: " ").dropFirst().first.flatMap { Int32($0) }
    }
    public var isReady: Bool { line(8)?.hasPrefix("ready") == true }
    public var isStopping: Bool { line(8)?.hasPrefix("stopping") == true }
}
