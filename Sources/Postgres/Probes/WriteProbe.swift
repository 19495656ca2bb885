public import Platform

/// Commits a small record each second while this node is the open primary, on a thread and session of its
/// own: the only proof that clients' writes come to an end too.
///
/// There is never more than one probe under way. One that hangs (a disk that stopped, replicas that do not
/// acknowledge) is waited for rather than repeated: each attempt would take a connection slot for good.
public final class WriteProbe: Sendable {
    /// The time between the starts of two probes.
    static let interval = Duration.seconds(1)
    /// A probe that needs longer has failed, though it is still waited for.
    static let budget = Duration.seconds(2)
    /// The probe waits as long as the session lasts, which ends with its backend.
    private static let untilItEnds = Duration.seconds(10 * 365 * 86400)

    /// `@unchecked Sendable`: only the probe's thread uses it.
    private final class Kept: @unchecked Sendable {
        var session: Connection?
    }

    private let instance: PostgresInstance
    private let publish: @Sendable (Instant?, _ error: String?) -> Void
    /// Wanted while this node is the open primary.
    public let thread: ProbeThread<Void>

    /// - Parameter publish: called on the probe's thread with the time at which a probe that
    ///   passed had begun, or nil when one failed.
    public init(instance: PostgresInstance, publish: @escaping @Sendable (Instant?, _ error: String?) -> Void)
        throws(SystemError)
    {
        self.instance = instance
        self.publish = publish
        thread = try ProbeThread(every: Self.untilItEnds, whileWanted: Self.interval, ())
    }

    /// Starts the thread; called once.
    public func start() throws(SystemError) {
        let kept = Kept()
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
                // Somebody may have ended the old session: only a new one tells.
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

    /// The commit waits for standbys as clients' commits do, whatever is set for the agent's role or
    /// database.
    private func commit(_ session: inout Connection?, openingUntil due: Deadline) throws(PostgresError) {
        let usable = try instance.session(keptIn: &session, SessionOptions.unlogged, until: due)
        let level = (try? ManagedSettings(instance: instance).commitLevel) ?? "on"
        let statement =
            SyncCommit.emptyRecord + " from set_config('synchronous_commit', $1, true) as level, "
            + "set_config('client_min_messages', 'warning', true) as messages"
        // Whoever cancels the commits that wait for standbys hits this one too, and it then proves nothing.
        var cancelled: Int
        repeat {
            cancelled = usable.cancelledWaits
            _ = try usable.query(statement, [level], until: .after(Self.untilItEnds))
        } while usable.cancelledWaits > cancelled
    }
}
