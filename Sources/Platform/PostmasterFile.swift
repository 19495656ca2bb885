/// The lock file of a data directory (miscadmin.h: LOCK_FILE_LINE_PID and following). It proves nothing: its
/// PID may have passed to another process.
public struct PostmasterFile {
    public static let name = "postmaster.pid"

    private let lines: [String]

    /// Nil when it can't be read.
    public init?(in dataDirectory: String) {
        guard let text = try? Files.readText("\(dataDirectory)/\(Self.name)", limit: 1 << 14) else {
            return nil
        }
        lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
    }

    /// Postgres adds the later lines as it starts.
    private func line(_ number: Int) -> String? { number <= lines.count ? lines[number - 1] : nil }

    public var pid: Int32? { line(1).flatMap { Int32($0) } }
    public var dataDirectory: String? { line(2).flatMap { $0.isEmpty ? nil : $0 } }
    public var port: String? { line(4) }
    public var socketDirectory: String? { line(5) }
    public var listenAddress: String? { line(6) }
    /// The ID of the System V segment, which follows its key.
    public var sharedMemoryID: Int32? {
        line(7)?.split(separator: " ").dropFirst().first.flatMap { Int32($0) }
    }
    public var isReady: Bool { line(8)?.hasPrefix("ready") == true }
    public var isStopping: Bool { line(8)?.hasPrefix("stopping") == true }
}
