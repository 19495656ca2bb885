internal import Platform

/// Waits until one standby has flushed all WAL that the primary has by now.
struct StandbyFlush {
    /// Its application name.
    let standby: String
    /// Without progress.
    let timeout: Duration

    /// - Returns: false when the standby stands still.
    @discardableResult
    func wait(on session: Connection) throws -> Bool {
        // This record flushes all before it. After a switch it makes every member create the new segment now.
        _ = try session.query(SyncCommit.emptyRecord, until: .after(timeout))
        let end = try session.query("select pg_current_wal_flush_lsn()", until: .after(timeout)).value ?? ""
        let question = """
            select max(flush_lsn) >= $2, max(flush_lsn) from pg_stat_replication where application_name = $1
            """
        return try Wait.run(timeout, every: .milliseconds(5)) { wait -> Bool? in
            let row = try session.query(question, [standby, end], until: .after(timeout)).first
            wait.progress(to: row?[1])
            return row?[0] == "t" ? true : nil
        } ?? false
    }
}
