package import Platform
internal import Synchronization

/// Keeps an operator's `pg_wal_replay_pause()` in effect across a restart of Postgres, which would otherwise
/// forget the pause (docs/internals/rejoin.md: Paused replay).
///
/// The pause is recorded in a marker that identifies the postmaster that was seen paused. The marker is a
/// symbolic link, because a link can be created even on a full disk.
package struct ReplayPause {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    /// The lock that serializes changes to the marker. Several threads query Postgres, and they may all
    /// detect the same pause or resume at the same time.
    private static let changing = Mutex(())

    var isMarked: Bool { Files.exists(instance.pauseMarker) }

    /// The extra settings for starting Postgres while a pause is recorded. Postgres cannot start with replay
    /// paused, so the maximum `recovery_min_apply_delay` is used to stop replay before the next commit.
    var startSettings: [(String, String)] {
        get throws(SystemError) {
            try Files.isPresent(instance.pauseMarker) ? [("recovery_min_apply_delay", "\(Int32.max)")] : []
        }
    }

    package func forget() throws(SystemError) {
        if isMarked { try Files.removeDurably(instance.pauseMarker) }
    }

    /// Brings the marker and the server's pause state into agreement. A new pause is recorded in the marker.
    /// A postmaster that started during a recorded pause is paused again. If the operator has resumed replay,
    /// the marker is removed.
    ///
    /// - Parameter seemsPaused: Whether a recent query found replay paused. The state is queried again before
    ///   anything is changed.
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
