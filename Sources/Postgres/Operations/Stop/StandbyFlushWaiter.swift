internal import Platform

/// Waits until one standby has flushed all WAL that the primary has written so far.
struct StandbyFlushWaiter {
    /// The `application_name` of the standby in `pg_stat_replication`.
    let standby: String
    /// How long to wait while the standby's flush LSN makes no progress.
    let timeout: Duration

    /// Waits for the standby, by polling through `session`, which is a session on the primary.
    ///
    /// - Returns: false if the standby made no progress for `timeout`.
    @discardableResult
    func wait(on session: Connection) throws -> Bool {
        // Committing this empty record flushes all earlier WAL. After a WAL switch, the record also makes
        // every member create the new segment now.
        _ = try session.query(SyncCommitEnforcer.emptyRecord, until: .after(timeout))
        let end = try session.query("select pg_current_wal_flush_lsn()", until: .after(timeout)).value ?? ""
        let question = """
            select max(flush_lsn) >= $2, max(flush_lsn) from pg_stat_replication where application_name = $1
            """
        return try ProgressTimeout.run(timeout, every: .milliseconds(5)) { wait -> Bool? in
            let row = try session.query(question, [standby, end], until: .after(timeout)).first
            wait.progress(to: row?[1])
            return row?[0] == "t" ? true : nil
        } ?? false
    }
}
