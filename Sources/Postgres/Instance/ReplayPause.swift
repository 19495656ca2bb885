package import Platform
internal import Synchronization

/// Makes an operator's `pg_wal_replay_pause()` outlast the postmaster, which forgets it
/// (docs/internals/rejoin.md: Paused replay).
///
/// The marker names the postmaster that was seen paused. It is a symbolic link, which a full disk has room
/// for.
package struct ReplayPause {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    /// Several threads query Postgres, and each may find the same change.
    private static let changing = Mutex(())

    var isMarked: Bool { Files.exists(instance.pauseMarker) }

    /// Postgres can't start paused. The longest delay stops replay before the next commit instead.
    var startSettings: [(String, String)] { isMarked ? [("recovery_min_apply_delay", "\(Int32.max)")] : [] }

    package func forget() throws(SystemError) {
        if isMarked { try Files.removeDurably(instance.pauseMarker) }
    }

    /// Marks a pause, pauses a postmaster that was started during one, and notices the operator's resume.
    ///
    /// - Parameter seemsPaused: what a query has found a moment ago.
    func follow(_ postmaster: Postmaster, seemsPaused: Bool, _ session: Connection, until deadline: Deadline)
        throws
    {
        if !seemsPaused, !isMarked { return }
        let name = "\(postmaster.entry.pid)-\(postmaster.entry.startTime)-\(try BootID.current.prefix(8))"
        if seemsPaused, Files.target(of: instance.pauseMarker) == name { return }
        try Self.changing.withLock { _ in
            if try session.query("select pg_is_wal_replay_paused()", until: deadline).value != "t" {
                guard isMarked, Files.target(of: instance.pauseMarker) != name else { return try forget() }
                _ = try session.query("select pg_wal_replay_pause()", until: deadline)
                Log.notice(
                    "the agent has paused WAL replay, because replay was paused before Postgres "
                        + "restarted. When the pause is no longer needed, run: select pg_wal_replay_resume()")
            }
            try Files.replaceLink(instance.pauseMarker, to: name)
        }
    }
}
