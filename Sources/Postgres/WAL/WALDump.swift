internal import Glibc
package import Platform

extension PostgresInstance {
    /// Has pg_waldump print records, with times in UTC. It fails wherever the WAL ends, so only its error
    /// says why.
    ///
    /// - Parameter arguments: they should name the first and the last segment. Otherwise it takes the size of
    ///   a segment from any file, and gives up when that one was made in advance and is empty.
    /// - Returns: its error; nil when it was stopped.
    @discardableResult
    package func dumpWAL(
        _ arguments: [String], until deadline: Deadline = .never, isWanted: () -> Bool = { true },
        each take: @escaping (_ record: String) -> Void
    ) throws -> String? {
        let child = try ChildProcess.spawn(
            executable: program("pg_waldump"), arguments: arguments,
            environment: Self.plainEnvironment.merging(["TZ": "UTC"]) { $1 },
            standardOutput: .capture(limit: 4096), standardError: .capture(limit: 4096), deathSignal: SIGKILL)
        var splitter = LineSplitter()
        let exit = try child.finish(until: deadline, isWanted: isWanted) { stream, piece in
            if stream == .output { splitter.lines(after: piece).forEach(take) }
        }
        return exit == nil ? nil : child.captured(.error)
    }
}
