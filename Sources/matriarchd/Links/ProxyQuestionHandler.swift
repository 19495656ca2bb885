import Platform
import Postgres
import Proxy
import Supervision

/// Answers the proxies' questions about the primary, or forwards them to the primary's agent.
final class ProxyQuestionHandler: PeerService {
    private let writeProbe: WriteProbe
    private let keys: ProxyKeyWriter
    private let clients: ClientFinder
    private let audit: CancelAudit
    let barrier: ListenerBarrier
    /// The callers that wait for a commit that began after they asked. Once it is done, all earlier WAL is
    /// replicated.
    private var waiting: [(since: Instant, answer: (ProxyAnswer) -> Void)] = []
    private static let waitingLimit = 1000
    /// Commits count as stalled when the write probe takes longer.
    private var stall: Duration { (usualCommit * 4).clamped(to: .milliseconds(100)...(.seconds(1))) }
    /// A running mean of the write probe's times.
    private var usualCommit = Duration.zero

    init(
        node: any NodeView, loop: EventLoop, peers: PeerQuestions, clients: ClientFinder,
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

    /// Takes a question from this node's proxy, which asks again if it gets no answer.
    func ask(_ question: ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) {
        if question.subject == .keys { return keys.refresh { answer(.written) } }
        guard let primary = node.document?.primary?.member else { return }
        if primary == node.me { return self.answer(question, answer) }
        peers.ask(primary, question.text) { text in
            if let said = ProxyAnswer(text) { answer(said) }
        }
    }

    /// Answers as the primary's agent. An agent that does not serve the question's epoch gives no answer.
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
            // The session itself finds out whether this primary has crashed since.
            let end = since == question.epoch ? .max : document.historyEnd(of: since)?.bytes
            clients.findVerifier(of: role) { keys in
                answer(.admission(historyEnd: end, verifier: keys.flatMap { Verifier($0) }))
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
        // Statements still run during a drain, so cancels must find them, and they may wait for a parked
        // session. Commits still wait for the standbys then, so a write probe proves as much as before.
        switch question.subject {
        case .client, .admission: break
        case .copies where node.isDraining: break
        default: return false
        }
        guard let document = node.document else { return false }
        return document.primary?.member == node.me && document.currentLineage?.epoch == question.epoch
    }

    /// During a drain the write probe runs only while a held reply waits for it.
    var wantsProbeInDrain: Bool { !waiting.isEmpty && node.isDraining }

    private func awaitReplication(_ answer: @escaping (ProxyAnswer) -> Void) {
        guard waiting.count < ProxyQuestionHandler.waitingLimit else { return }
        waiting.append((BootClock.now(), answer))
        if wantsProbeInDrain { writeProbe.thread.want(true) }
        writeProbe.thread.wake()
    }

    /// Tells within `stall` whether all that is committed by now is replicated.
    private func checkReplication(_ done: @escaping (Bool) -> Void) {
        let now = BootClock.now()
        if let oldest = waiting.first, now - oldest.since > stall { return done(false) }
        var untold: ((Bool) -> Void)? = done
        awaitReplication { _ in untold.take()?(true) }
        loop.at(now + stall) { untold.take()?(false) }
    }

    /// Notes that a commit that began at `began` is done, and so has reached the synchronous standbys.
    func committed(began: Instant) {
        // One long stall says little of the next commit.
        usualCommit += (min(began.elapsed, stall) - usualCommit) / 4
        let copied = waiting.filter { $0.since <= began }
        waiting.removeAll { $0.since <= began }
        for line in copied { line.answer(.copied) }
    }
}
