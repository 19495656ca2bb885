internal import Config
import Consensus
public import Control
public import HTTP
import Platform
import Postgres
import Proxy
import Supervision

extension LoggedEvent: DisplayableEvent {}

extension AgentStateSnapshot.ProxyMetricValues {
    fileprivate init(_ state: ProxyState) {
        self.init(
            sessions: state.sessions, held: state.held, accepted: state.accepted, cut: state.cut,
            refused: RefusalKind.allCases.map { ($0.rawValue, state.refused[$0] ?? 0) },
            bytesToServer: state.bytesToServer, bytesToClient: state.bytesToClient)
        (kept, moved) = (state.kept, state.moved)
        ended = SessionObstacle.allCases.compactMap { kind in state.ended[kind].map { (kind.rawValue, $0) } }
    }
}

/// Publishes the node's state as an immutable `AgentStateSnapshot`. The HTTP server answers health checks,
/// status requests and the web status page from the latest report.
final class StatusPublisher {
    /// The maximum number of reports per lease duration. A change of the values in `StatusFingerprint` is
    /// published immediately, regardless of this limit.
    private static let partsOfLease: Int64 = 10
    private static let eventLimit = 200

    let published: SharedValue<AgentStateSnapshot>
    private let readyLag: UInt64
    private var last = Instant.zero
    private var lastOutline: StatusFingerprint?
    private var lastNotice = ""
    private var takeovers = TakeoverMetrics()
    private var probes: AgentStateSnapshot.UnansweredProbeSeconds?
    /// The proxy's last reported state; nil while there is no proxy.
    var proxy: ProxyState?
    /// The progress of copying a data directory to this node; nil while no clone is running.
    var copied: TransferProgress?
    private var events: [LoggedEvent] = []
    /// The other members' events, as they were last fetched.
    private var heard: [LoggedEvent] = []
    private var shown: [any DisplayableEvent] = []
    private var news: @Sendable () -> [any DisplayableEvent] = { [] }
    /// A callback that the HTTP server calls, on any thread, while somebody views the web status page.
    var onPageViewed: (@Sendable () -> Void)?
    /// A callback that is called once, when the starting agent knows enough to answer health checks
    /// correctly.
    var onInformed: (() -> Void)?
    private var inherited: (handover: AgentReexecState, at: Instant)?
    private let port: UInt16
    private let manager: SystemdNotifier

    init(initial: StatusReport, readyLag: UInt64, port: UInt16, manager: SystemdNotifier) {
        self.port = port
        self.manager = manager
        published = SharedValue(AgentStateSnapshot(status: initial))
        self.readyLag = readyLag
    }

    func publish(_ node: Node, at now: Instant) {
        let lease = node.document?.lease ?? node.settings.lease
        let outline = StatusFingerprint(node)
        let interval = lease / StatusPublisher.partsOfLease
        guard outline != lastOutline || onInformed != nil || now - last >= interval else { return }
        last = now
        lastOutline = outline
        let status = node.status(at: now)
        var report = self.report(node, status, now)
        if report.role == .replica, let inherited, now - inherited.at < lease {
            report.lagBytes = report.lagBytes ?? inherited.handover.lagBytes
            report.receivedLagBytes = report.receivedLagBytes ?? inherited.handover.receivedLagBytes
        }
        published.value = report
        tell(status)
        guard let informed = onInformed, !node.isInspecting else { return }
        // A standby can be running this soon after the agent's start only if its Postgres survived the
        // agent's restart. Health checks then wait until its replication lag is known.
        if report.role == .replica, report.lagBytes == nil { return }
        onInformed = nil
        informed()
    }

    /// Stores the replication lag that the previous agent passed on when it re-executed itself. That value is
    /// reported for at most one lease duration, until the current lag is known.
    func inherit(_ handover: AgentReexecState) { inherited = (handover, BootClock.now()) }

    /// Updates the takeover metrics if `event` records that this node has begun to accept writes.
    func note(_ event: EventRecord) {
        guard event.isOf(.open) else { return }
        takeovers.count(
            cause: event.cause?.rawValue ?? "unknown",
            phases: event.phases.map { ($0.name, $0.milliseconds) })
    }

    /// Stores this node's newest events for the following reports.
    func show(_ newest: [LoggedEvent]) {
        events = newest.suffix(StatusPublisher.eventLimit)
        shown = events
        updateHistory()
    }

    /// Stores the other members' events from `all`, and updates the event history in the published report.
    func hear(_ all: [LoggedEvent]) {
        let me = published.value.status.node
        heard = all.filter { $0.node != me }.suffix(StatusPublisher.eventLimit)
        updateHistory()
        published.value.clusterEvents = news
    }

    /// Prepares the event history for the status page. The history is merged and summarized only when it is
    /// first read, because that takes milliseconds, which would slow a failover down at each of its events.
    private func updateHistory() {
        let folded = SharedValue<[any DisplayableEvent]?>(nil)
        news = { [histories = [events, heard]] in
            if let known = folded.value { return known }
            let news = HistoryEntry.folded(LoggedEvent.merged(histories)).map(StatusPublisher.event)
            folded.value = news
            return news
        }
    }

    private static func event(_ entry: HistoryEntry) -> LoggedEvent {
        switch entry {
        case .event(let event): return event
        case .story(let story):
            var event = story.opening
            event.text = story.text + (story.downtime.map { "; \($0)" } ?? "")
            return event
        }
    }

    func note(_ health: HealthReport) {
        probes = AgentStateSnapshot.UnansweredProbeSeconds(
            session: Double(health.connectionSilence.milliseconds) / 1000,
            disk: Double(health.storageSilence.milliseconds) / 1000)
    }

    /// The values whose change triggers an immediate report. They are cheap enough to read after every event
    /// that the node handles.
    private struct StatusFingerprint: Hashable {
        var primary: MemberID?
        var isWritable: Bool
        var leader: MemberID?
        var term: Term
        var version: Version?
        var decision: RuleDecision
        var isStreaming: Bool

        init(_ node: Node) {
            primary = node.openPrimary
            isWritable = node.writableUntil != nil
            leader = node.leader
            term = node.term
            version = node.hard.committed?.version
            decision = node.decision
            isStreaming = node.isStreaming
        }
    }

    private func report(_ node: Node, _ status: StatusReport, _ now: Instant) -> AgentStateSnapshot {
        var report = AgentStateSnapshot(status: StatusPublisher.dated(status))
        let mine = status.members.first { $0.name == status.node }
        let lease = node.document?.lease ?? node.settings.lease
        report.writableUntil = node.writableUntil ?? .distantPast
        report.validUntil = now + lease
        report.statusWritableUntil = status.writable ? node.writableUntil ?? now + lease : .distantPast
        report.state = mine?.state ?? .starting
        report.role = mine?.role ?? .none
        report.replicationState = node.isStreaming ? "streaming" : nil
        report.lagBytes = mine?.lagBytes
        report.readyLagBytes = node.document?.maximumLagOnFailover ?? readyLag
        report.yieldsReads = node.yieldsReads(within: report.readyLagBytes)
        if let mine = mine?.lsn, let theirs = status.members.first(where: { $0.name == status.primary })?.lsn
        {
            report.receivedLagBytes = mine.behind(theirs)
        }
        report.isTakingOver =
            report.role == .replica && node.document?.primary?.member == node.settings.member.id
        report.copy = StatusPublisher.copy(of: node)
        report.tags = node.settings.member.tags
        report.checks = node.checks
        if report.checks.role == .primary { report.role = .primary }
        let leaseLeft = status.primary == status.node ? status.leaseLeftMilliseconds : nil
        report.leaseUntil = leaseLeft.map { now + .milliseconds($0) } ?? .distantPast
        report.probes = probes
        report.proxy = proxy.map(AgentStateSnapshot.ProxyMetricValues.init)
        report.copied = copied.map { ($0.bytes, $0.total) }
        (report.takeovers, report.renewalGaps) = (takeovers, node.renewalGaps)
        report.explain = { node.explanation(at: now) }
        report.config = { [document = node.document, timings = node.timings, isPaused = status.paused] in
            document.map { StatusPublisher.config(of: $0, timings, isPaused: isPaused) }
        }
        report.leaseSeconds = Double(lease.milliseconds) / 1000
        report.events = shown
        report.clusterEvents = news
        report.onPageRequest = onPageViewed
        report.port = port
        report.reason = status.reason
        return report
    }

    /// Returns the cluster's settings in the format of Patroni's API. Parameters that may hold a secret are
    /// left out, because the HTTP port has no authentication.
    private static func config(of document: ClusterDocument, _ timings: Timings, isPaused: Bool)
        -> PatroniConfig
    {
        PatroniConfig(
            timings: timings, mode: document.durability.mode,
            maximumLagOnFailover: document.maximumLagOnFailover, isPaused: isPaused,
            parameters: document.postgresSettings.filter { !SecretSettings.contains($0.name) })
    }

    /// Returns whether commits wait for this node as a synchronous standby: not at all, as one of several
    /// candidates, or always. While the set of synchronous standbys is changing, the result is what holds for
    /// both the old and the new set.
    private static func copy(of node: Node) -> AgentStateSnapshot.SyncStandbyRole {
        guard let durability = node.document?.durability, durability.isQuorum,
            durability.counts(node.settings.member.id)
        else { return .uncounted }
        let waitsForAll = durability.syncSets.allSatisfy { $0.acknowledgements >= $0.members.count - 1 }
        return waitsForAll ? .required : .counted
    }

    /// Sets the status line that `systemctl status` shows.
    private func tell(_ status: StatusReport) {
        let role = status.members.first { $0.name == status.node }?.role.rawValue ?? "none"
        let text = "STATUS=\(role), primary \(status.primary ?? "none"), term \(status.term)"
        guard text != lastNotice else { return }
        lastNotice = text
        manager.tell(text)
    }

    /// Returns `status` with its ages converted to dates. The node's state machine can't do that itself,
    /// because it has no wall clock.
    static func dated(_ status: StatusReport) -> StatusReport {
        var status = status
        let now = WallClock.now()
        for index in status.members.indices {
            let line = status.members[index]
            if line.createdSeconds > 0 {
                status.members[index].created = date(line.createdSeconds)
            }
            if let age = line.ageMilliseconds {
                status.members[index].updated = date(now.seconds - age / 1000)
            }
            if !line.reachable {
                let since = status.members[index].updated.map { "unreachable since \($0)" }
                let before = line.reason.map { "; its last report was: \($0)" } ?? ""
                status.members[index].reason = (since ?? "no contact since this node started") + before
            }
        }
        func dated(_ problem: Problem) -> Problem {
            var problem = problem
            let milliseconds = now.seconds * 1000 + now.nanoseconds / 1_000_000 - problem.ageMilliseconds
            (problem.since, problem.consequences) = (
                date(max(0, milliseconds) / 1000), problem.consequences.map(dated)
            )
            return problem
        }
        status.problems = status.problems?.map(dated)
        return status
    }

    /// Formats a time, given in seconds since 1970, like `2026-11-21T02:00:00Z`.
    private static func date(_ seconds: Int64) -> String { WallClock.iso8601((seconds, 0)).prefix(19) + "Z" }
}
