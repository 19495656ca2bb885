internal import CPostgres
internal import Glibc
package import Platform

/// Runs `CHECKPOINT` with a timeout that depends on the progress of the checkpointer process.
extension Connection {
    /// Runs a checkpoint on the local Postgres, and keeps waiting for as long as the checkpointer makes
    /// progress. If this method gives up, Postgres still finishes the checkpoint.
    ///
    /// - Parameters:
    ///   - timeout: The longest time to wait while the checkpointer makes no progress.
    ///   - written: Called repeatedly with the number of bytes that the checkpointer has written since this
    ///     method was called.
    package func checkpoint(
        timeout: Duration = .seconds(600), until deadline: Deadline = .never, isWanted: () -> Bool = { true },
        written: (UInt64) -> Void = { _ in }
    ) throws(PostgresError) {
        let checkpointer = "select pid from pg_stat_get_activity(null) where backend_type = 'checkpointer'"
        let pid = try query(checkpointer, until: min(deadline, .after(timeout))).value
        let process = pid.flatMap { Int32($0) }.map(Checkpointer.init)
        let before = process?.writtenBytes
        let sent = send("checkpoint", [], isBinary: false)
        _ = try ProgressTimeout.run(timeout, every: .zero) { work throws(PostgresError) -> Bool? in
            guard isWanted() else { throw broken(.cancelled, "'checkpoint'") }
            _ = wait(for: Int16(POLLIN), until: min(deadline, .after(.milliseconds(100))))
            work.progress(to: process?.progress)
            if let before, let bytes = process?.writtenBytes, bytes >= before { written(bytes - before) }
            return PQconsumeInput(connection) != 1 || PQisBusy(connection) == 0 || deadline.isPast
                ? true : nil
        }
        let rest: Duration = PQisBusy(connection) == 1 ? .zero : timeout
        _ = try answer(to: "checkpoint", sent: sent, until: min(deadline, .after(rest)))
    }
}
