internal import Glibc
package import Platform

/// Runs pg_waldump from the Postgres installation of this instance.
extension PostgresInstance {
    /// Runs pg_waldump and passes each line of its output to `take`. Times are printed in UTC.
    ///
    /// pg_waldump exits with an error even at the normal end of the WAL, so only its error message shows why
    /// it stopped.
    ///
    /// - Parameter arguments: the arguments of pg_waldump, which should name the first and the last segment.
    ///   Otherwise pg_waldump reads the segment size from an arbitrary file, and fails if that file is an
    ///   empty, preallocated segment.
    /// - Returns: the standard error of pg_waldump, or nil if the deadline or `isWanted` stopped the program.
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
