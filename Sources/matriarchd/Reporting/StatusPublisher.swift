import Consensus
public import Control
public import HTTP
import Platform
import Postgres
import Proxy
import Supervision

extension LoggedEvent: ShownEvent {}

extension HTTPReport.ProxyFigures {
    fileprivate init(_ state: ProxyState) {
        self.init(
            sessions: state.sessions, held: state.held, accepted: state.accepted, cut: state.cut,
            refused: RefusalKind.allCases.map { ($0.rawValue, state.refused[$0] ?? 0) },
            bytesToServer: state.bytesToServer, bytesToClient: state.bytesToClient)
        (kept, moved) = (state.kept, state.moved)
        ended = SessionObstacle.allCases.compactMap { kind in state.ended[kind].map { (kind.rawValue, $0) } }
    }
}

/// Turns the node's view into the one immutable report that checks, `status` and the page are answered from.
final class StatusPublisher {
    /// A report is published at most this many times per lease, unless its `Outline` changes.
    private static let partsOfLease: Int64 = 10
    private static let eventLimit = 200

    let published: Published<HTTPReport>
    private let readyLag: UInt64
    private var last = Instant.zero
    private var lastOutline: Outline?
    private var lastNotice = ""
    private var takeovers = Takeovers()
    private var probes: HTTPReport.ProbeSilence?
    /// The proxy's last reported state; nil while there is no proxy.
    var proxy: ProxyState?
    /// The progress of a clone to this node; nil while there is none.
    var copied: TransferProgress?
    private var events: [LoggedEvent] = []
    /// The other members' events, as last gathered.
    private var heard: [LoggedEvent] = []
    private var shown: [any ShownEvent] = []
    private var news: @Sendable () -> [any ShownEvent] = { [] }
    /// Called from any thread while somebody looks at the page.
    var onLook: (@Sendable () -> Void)?
    /// Called once, when a report is published that no check fails for lack of knowledge.
    var onInformed: (() -> Void)?
    private var inherited: (handover: Handover, at: Instant)?
    private let port: UInt16
    private let manager: ServiceManager

    init(initial: StatusReport, readyLag: UInt64, port: UInt16, manager: ServiceManager) {
        self.port = port
        self.manager = manager
        published = Published(HTTPReport(status: initial))
        self.readyLag = readyLag
    }

    func publish(_ node: Node, at now: Instant) {
        let lease = node.document?.lease ?? node.settings.lease
        let outline = Outline(node)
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
        // Only a Postgres that was found running is a standby this early.
        if report.role == .replica, report.lagBytes == nil { return }
        onInformed = nil
        informed()
    }

    /// Takes what the previous agent knew. It counts for one lease, or until the primary is heard.
    func inherit(_ handover: Handover) { inherited = (handover, BootClock.now()) }

    /// Counts how this node came to take writes.
    func note(_ event: EventRecord) {
        guard event.isOf(.open) else { return }
        takeovers.count(
            cause: event.cause?.rawValue ?? "unknown",
            phases: event.phases.map { ($0.name, $0.milliseconds) })
    }

    /// Takes the newest events of this node.
    func show(_ newest: [LoggedEvent]) {
        events = newest.suffix(StatusPublisher.eventLimit)
        shown = events
        tellNews()
    }

    /// Takes the gathered events of all members.
    func hear(_ all: [LoggedEvent]) {
        let me = published.value.status.node
        heard = all.filter { $0.node != me }.suffix(StatusPublisher.eventLimit)
        tellNews()
        published.value.news = news
    }

    /// Folding takes milliseconds, which a failover must not spend at each of its events.
    private func tellNews() {
        let folded = Published<[any ShownEvent]?>(nil)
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
        probes = HTTPReport.ProbeSilence(
            session: Double(health.connectionSilence.milliseconds) / 1000,
            disk: Double(health.storageSilence.milliseconds) / 1000)
    }

    /// The facts that are published at once when they change. They are cheap to read after each step.
    private struct Outline: Hashable {
        var primary: MemberID?
        var isWritable: Bool
        var leader: MemberID?
        var term: Term
        var version: Version?
        var decision: Decision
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

    private func report(_ node: Node, _ status: StatusReport, _ now: Instant) -> HTTPReport {
        var report = HTTPReport(status: StatusPublisher.dated(status))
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
        report.proxy = proxy.map(HTTPReport.ProxyFigures.init)
        report.copied = copied.map { ($0.bytes, $0.total) }
        (report.takeovers, report.renewalGaps) = (takeovers, node.renewalGaps)
        report.explain = { node.explanation(at: now) }
        report.config = { [document = node.document, timings = node.timings, isPaused = status.paused] in
            document.map { StatusPublisher.config(of: $0, timings, isPaused: isPaused) }
        }
        report.leaseSeconds = Double(lease.milliseconds) / 1000
        report.events = shown
        report.news = news
        report.onLook = onLook
        report.port = port
        report.reason = status.reason
        return report
    }

    /// HTTP has no authentication, so a setting that may hold a secret is left out.
    private static func config(of document: ClusterDocument, _ timings: Timings, isPaused: Bool)
        -> PatroniConfig
    {
        PatroniConfig(
            timings: timings, mode: document.durability.mode,
            maximumLagOnFailover: document.maximumLagOnFailover, isPaused: isPaused,
            parameters: document.postgresSettings.filter { !SecretSettings.contains($0.name) })
    }

    /// Whether commits wait for this node. While the set of synchronous standbys changes, only what both sets
    /// promise counts.
    private static func copy(of node: Node) -> HTTPReport.Copy {
        guard let durability = node.document?.durability, durability.isQuorum,
            durability.counts(node.settings.member.id)
        else { return .uncounted }
        let waitsForAll = durability.syncSets.allSatisfy { $0.acknowledgements >= $0.members.count - 1 }
        return waitsForAll ? .required : .counted
    }

    /// Sets the line that `systemctl status` shows.
    private func tell(_ status: StatusReport) {
        let role = status.members.first { $0.name == status.node }?.role.rawValue ?? "none"
        let text = "STATUS=\(role), primary \(status.primary ?? "none"), term \(status.term)"
        guard text != lastNotice else { return }
        lastNotice = text
        manager.tell(text)
    }

    /// Turns ages into dates, since the node itself has no wall clock.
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

    /// Formats a time in whole seconds: `2026-11-21T02:00:00Z`.
    private static func date(_ seconds: Int64) -> String { WallClock.iso8601((seconds, 0)).prefix(19) + "Z" }
}
