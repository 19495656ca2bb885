internal import Platform
internal import Supervision

/// What freezing, following and promoting all do to a running standby.
struct RunningStandby {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// How long replay of received WAL is awaited. After that the report says that the position is not
    /// settled.
    static let settleTimeout = Duration.seconds(1)
    /// A session that came in meanwhile may hold up replay as well.
    static let sessionTimeout = Duration.milliseconds(200)

    /// Returns the postmaster of the running standby, as the guard reports it.
    func standbyPostmaster(_ doing: String) throws -> Postmaster {
        guard let pid = try context.guardEndpoint.state().postmaster else {
            throw PostgresError.refused(doing, "Postgres is not running")
        }
        guard let postmaster = Postmaster(instance, pid: pid) else {
            throw PostgresError.refused(
                doing, "the expected postmaster (process \(pid)) is not running in \(instance.dataDirectory)")
        }
        guard Files.exists(instance.standbySignal) else {
            throw PostgresError.refused(
                doing, "this member's own Postgres runs as a primary, not as a standby")
        }
        return postmaster
    }

    /// Ends all client sessions when one of them holds replay up.
    func clearReplay(_ report: PostgresReport?, _ nextSweep: inout Instant) throws {
        guard report?.isReplayHeldUp == true, nextSweep.isPast else { return }
        try endClientSessions(try context.statusQuery.connected(until: .after(Self.settleTimeout)))
        nextSweep = Deadline.after(Self.sessionTimeout)
    }

    /// A query that conflicts with replay would hold it up until it ends, and a promotion with it.
    func endClientSessions(_ session: Connection) throws {
        _ = try session.query(
            """
            select pg_terminate_backend(pid) from pg_stat_activity
            where backend_type = 'client backend' and pid <> pg_backend_pid()
                and not (application_name = $1 and usename = current_user)
            """, [PostgresInstance.applicationName], until: .after(.seconds(5)))
    }
}
