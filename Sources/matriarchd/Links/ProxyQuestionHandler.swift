import Platform
import Postgres
import Proxy
import Supervision

/// Answers the questions that proxies ask about the primary, such as whether a commit has been replicated. On
/// any other member, it forwards the questions to the primary's agent.
final class ProxyQuestionHandler: PeerService {
    private let writeProbe: WriteProbe
    private let keys: ProxyKeyWriter
    private let clients: ClientFinder
    private let audit: CancelAudit
    let barrier: ListenerBarrier
    /// The callers that wait until everything committed before `since` is replicated. The proof is a commit
    /// of the write probe that began after `since`: once that commit completes, the synchronous standbys have
    /// all earlier WAL.
    private var waiting: [(since: Instant, answer: (ProxyAnswer) -> Void)] = []
    private static let waitingLimit = 1000
    /// How long the write probe (the agent's test commit) may take before commits count as stalled.
    private var stall: Duration { (usualCommit * 4).clamped(to: .milliseconds(100)...(.seconds(1))) }
    /// A moving average of the duration of the write probe's commits.
    private var usualCommit = Duration.zero

    init(
        node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, clients: ClientFinder,
        writeProbe: WriteProbe, keys: ProxyKeyWriter
    ) {
        self.keys = keys
        self.clients = clients
        self.writeProbe = writeProbe
        audit = CancelAudit(finder: clients)
        barrier = ListenerBarrier(loop: loop, after: node.document?.currentLineage?.epoch ?? 0)
        super.init(node: node, loop: loop, peers: peers)
        peers.serveOther = { [unowned self] text, reply in
            if let question = ProxyQuestion(text) { answer(question) { reply($0.text) } }
        }
    }

    /// Handles a question from this node's proxy. A question may go unanswered, because the proxy then asks
    /// again.
    func ask(_ question: ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) {
        if question.subject == .keys { return keys.refresh { answer(.written) } }
        guard let primary = node.document?.primary?.member else { return }
        if primary == node.me { return self.answer(question, answer) }
        peers.ask(primary, question.text) { text in
            if let said = ProxyAnswer(text) { answer(said) }
        }
    }

    /// Answers a question as the primary's agent. Each question names a primary by its epoch (the election
    /// term of its promotion), and gets no answer if this node is not that primary.
    func answer(_ question: ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) {
        guard mayAnswer(question), let durability = node.document?.durability
        else { return }
        let isAlone = !durability.isQuorum && !durability.isJoint
        switch question.subject {
        case .keys: break
        case .port: answer(.port(node.configuration.peerProxyPort))
        case .client(let process): clients.find(process) { answer(.client($0)) }
        case .alone: answer(.alone(isAlone))
        case .copies where isAlone: answer(.copied)
        case .copies: awaitReplication(answer)
        case .stalled where isAlone: answer(.stalled(false))
        case .stalled:
            audit.findWaitingCommit { [self] isWaiting in
                if isWaiting { checkReplication { answer(.stalled(!$0)) } } else { answer(.stalled(false)) }
            }
        case .mark where isAlone: answer(.alone(true))
        case .mark: audit.mark { answer(.marked($0, hosts: $1.sorted())) }
        case .admission(let role, let since):
            guard let document = node.document, document.keepsSessions || document.terminatesTLS else {
                return answer(.admission(historyEnd: nil, verifier: nil))
            }
            // If the session began in the current epoch, no promotion can have cut off its WAL. The proxy's
            // session code itself detects whether this primary has crashed since.
            let end = since == question.epoch ? .max : document.historyEnd(of: since)?.bytes
            clients.findVerifier(of: role) { keys in
                answer(.admission(historyEnd: end, verifier: keys.flatMap { SCRAMVerifier($0) }))
            }
        case .barrier(let groups, let arrived):
            barrier.pass(question.epoch, expecting: groups, with: arrived) { answer(.passed(isInTime: $0)) }
        case .touched(let mark):
            audit.findTouched(since: mark) { [self] finding in
                guard let finding, !finding.committed.isEmpty else {
                    return answer(.touched(finding?.running))
                }
                checkReplication { answer(.touched(finding.running.union($0 ? [] : finding.committed))) }
            }
        }
    }

    private func mayAnswer(_ question: ProxyQuestion) -> Bool {
        if question.subject == .port || node.servedEpoch == question.epoch { return true }
        // Some questions must also be answered during a drain, when the primary lets open transactions finish
        // before it stops. Cancel requests must still find the running statements. Those statements may wait
        // for a session that the proxy has disconnected from Postgres and must log in again. Commits still
        // wait for the standbys, so a write probe still proves replication.
        switch question.subject {
        case .client, .admission: break
        case .copies where node.isDraining: break
        default: return false
        }
        guard let document = node.document else { return false }
        return document.primary?.member == node.me && document.currentLineage?.epoch == question.epoch
    }

    /// Whether the write probe must run although the primary is draining its sessions before a stop. That is
    /// the case only while a proxy withholds a reply until replication is confirmed.
    var wantsProbeInDrain: Bool { !waiting.isEmpty && node.isDraining }

    private func awaitReplication(_ answer: @escaping (ProxyAnswer) -> Void) {
        guard waiting.count < ProxyQuestionHandler.waitingLimit else { return }
        waiting.append((BootClock.now(), answer))
        if wantsProbeInDrain { writeProbe.thread.want(true) }
        writeProbe.thread.wake()
    }

    /// Calls `done` with true once everything committed so far is replicated, or with false if that takes
    /// longer than `stall`.
    private func checkReplication(_ done: @escaping (Bool) -> Void) {
        let now = BootClock.now()
        if let oldest = waiting.first, now - oldest.since > stall { return done(false) }
        var untold: ((Bool) -> Void)? = done
        awaitReplication { _ in untold.take()?(true) }
        loop.at(now + stall) { untold.take()?(false) }
    }

    /// Handles a completed commit of the write probe that began at `began`. The commit has reached the
    /// synchronous standbys, so all callers that asked before `began` are answered.
    func committed(began: Instant) {
        // The duration is capped at `stall`, so that one long stall does not distort the average.
        usualCommit += (min(began.elapsed, stall) - usualCommit) / 4
        let copied = waiting.filter { $0.since <= began }
        waiting.removeAll { $0.since <= began }
        for line in copied { line.answer(.copied) }
    }
}
