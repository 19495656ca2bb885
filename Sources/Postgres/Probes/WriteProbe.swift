public import Platform

/// Commits a small WAL record every second while this node is the primary and accepts writes. A successful
/// commit is the only proof that clients' commits can complete too. The probe has its own thread and its own
/// session.
///
/// At most one probe runs at a time. A probe can hang, for example if the disk has stopped or the standbys do
/// not acknowledge WAL. It is then waited for and not repeated, because each new attempt would occupy another
/// connection slot.
public final class WriteProbe: Sendable {
    /// The time between the starts of two probes.
    static let interval = Duration.seconds(1)
    /// The time limit for one probe. A slower probe counts as failed, although the thread still waits for it
    /// to finish.
    static let budget = Duration.seconds(2)
    /// A timeout that in practice never expires. A probe waits until its commit returns or its backend exits.
    private static let untilItEnds = Duration.seconds(10 * 365 * 86400)

    /// Holds the session between two probes. The class is `@unchecked Sendable` because only the probe's
    /// thread uses it.
    private final class SessionHolder: @unchecked Sendable {
        var session: Connection?
    }

    private let instance: PostgresInstance
    private let publish: @Sendable (Instant?, _ error: String?) -> Void
    /// The thread that runs the probe. The caller sets `want(true)` while this node is the primary and
    /// accepts writes.
    public let thread: ProbeThread<Void>

    /// Creates the probe. No probe runs until `start` is called.
    ///
    /// - Parameter publish: Called on the probe's thread after each probe. It receives the probe's start time
    ///   if the probe passed, and nil if the probe failed or was too slow. `error` is the error message, if
    ///   there was an error.
    public init(instance: PostgresInstance, publish: @escaping @Sendable (Instant?, _ error: String?) -> Void)
        throws(SystemError)
    {
        self.instance = instance
        self.publish = publish
        thread = try ProbeThread(every: Self.untilItEnds, whileWanted: Self.interval, ())
    }

    /// Starts the probe's thread. Call this method only once.
    public func start() throws(SystemError) {
        let kept = SessionHolder()
        try thread.start(name: "pg-write-probe") { [self] isWanted, _ in
            if isWanted { probe(&kept.session) } else { kept.session = nil }
        }
    }

    private func probe(_ session: inout Connection?) {
        let began = BootClock.now()
        let due = Deadline.after(Self.budget)
        let isOld = session != nil
        do throws(PostgresError) {
            do throws(PostgresError) { try commit(&session, openingUntil: due) } catch {
                // Somebody may have terminated the kept session, so the commit is retried once in a new
                // session.
                guard isOld else { throw error }
                session = nil
                try commit(&session, openingUntil: due)
            }
            publish(due.isPast ? nil : began, nil)
        } catch {
            session = nil
            Log.info("the write probe failed", [("error", error.description)])
            publish(nil, error.firstSentence)
        }
    }

    /// Commits one empty WAL record. The commit waits for the standbys as clients' commits do, whatever
    /// `synchronous_commit` is set to for the agent's role or database.
    private func commit(_ session: inout Connection?, openingUntil due: Deadline) throws(PostgresError) {
        let usable = try instance.session(keptIn: &session, SessionOptions.unlogged, until: due)
        let level = (try? ManagedSettings(instance: instance).commitLevel) ?? "on"
        let statement =
            SyncCommitEnforcer.emptyRecord + " from set_config('synchronous_commit', $1, true) as level, "
            + "set_config('client_min_messages', 'warning', true) as messages"
        // The commit is repeated if its wait for the standbys was cancelled, because it then proves nothing
        // about replication. That happens when somebody cancels all commits that are waiting for standbys.
        var cancelled: Int
        repeat {
            cancelled = usable.cancelledWaits
            _ = try usable.query(statement, [level], until: .after(Self.untilItEnds))
        } while usable.cancelledWaits > cancelled
    }
}
