internal import Platform
internal import Supervision

/// The steps on a running standby that the operations `FreezeStandbyOperation`, `FollowUpstreamOperation` and
/// `Promote` share.
struct RunningStandby {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// How long a freeze waits for the standby's WAL position to become final, which may need replay of the
    /// received WAL. After a timeout, the status report shows that the position is not final yet.
    static let settleTimeout = Duration.seconds(1)
    /// The interval at which client sessions are terminated again, because a session that has connected in
    /// the meantime may block replay too.
    static let sessionTimeout = Duration.milliseconds(200)

    /// Returns the postmaster of the local standby, as reported by the guard (the parent process of
    /// Postgres). Throws if Postgres is not running, or is running as a primary.
    func standbyPostmaster(_ doing: String) throws -> Postmaster {
        guard let pid = try context.guardEndpoint.state().postmaster else {
            throw PostgresError.refused(doing, "Postgres is not running")
        }
        guard let postmaster = Postmaster(instance, pid: pid) else {
            throw PostgresError.refused(
                doing, "the expected postmaster (process \(pid)) is not running in \(instance.dataDirectory)")
        }
        guard try Files.isPresent(instance.standbySignal) else {
            throw PostgresError.refused(
                doing, "this member's own Postgres runs as a primary, not as a standby")
        }
        return postmaster
    }

    /// Terminates all client sessions if `report` shows that a session blocks replay and the time `nextSweep`
    /// has passed.
    func unblockReplay(_ report: PostgresReport?, _ nextSweep: inout Instant) throws {
        guard report?.isReplayHeldUp == true, nextSweep.isPast else { return }
        try endClientSessions(try context.statusQuery.connected(until: .after(Self.settleTimeout)))
        nextSweep = Deadline.after(Self.sessionTimeout)
    }

    /// Terminates all client sessions except the agent's own. A query that conflicts with recovery would
    /// otherwise block replay, and thus a promotion, until the query ends.
    func endClientSessions(_ session: Connection) throws {
        _ = try session.query(
            """
            select pg_terminate_backend(pid) from pg_stat_activity
            where backend_type = 'client backend' and pid <> pg_backend_pid()
                and not (application_name = $1 and usename = current_user)
            """, [PostgresInstance.applicationName], until: .after(.seconds(5)))
    }
}
