import Config
import Consensus
import Platform
import Postgres
import Proxy
import Supervision

/// Gives the proxies of all members the primary's orders for their kept sessions, and passes such orders on
/// to this node's proxy (docs/internals/sessions.md: A move).
///
/// `@unchecked Sendable`: other threads only call the methods of `SessionMover`, which post their work to the
/// loop.
final class SessionOrders: PeerService, @unchecked Sendable {
    /// The time that an answer gets beyond the timeout of its order.
    private static let margin = Duration.milliseconds(500)
    private static let surveyTime = Duration.seconds(15)
    /// Held sessions are excused after this time, and then for so long, in case a transaction waits for one.
    private static let holdTime = Duration.seconds(1)
    private static let excuseTime = Duration.milliseconds(100)
    /// Before that the proxies read the waiting TLS connections, which may carry cancels.
    private static let screeningTime = Duration.milliseconds(300)

    /// The members that have answered each order of this switchover. No client waits for a silent one twice.
    private var attentive: [MemberID]?
    /// What the last hold has left.
    private let held = Published(SessionTally())

    override init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.keptSessions) { order, reply in
            let deadline = BootClock.now() + order.timeout + Self.margin / 2
            guard let call = ProxyCall(in: node.configuration.runtimeDirectory, on: loop, until: deadline)
            else { return reply(SessionTally()) }
            call.give(order) { reply($0) }
        }
    }

    private var reachable: [MemberID] { node.status().members.filter(\.reachable).map { MemberID($0.name) } }

    /// What a switchover would do with the sessions, in sentences.
    func forecast(_ done: @escaping ([String]) -> Void) {
        guard let document = node.document, document.keepsSessions else { return done([]) }
        give(.survey, to: reachable, timeout: Self.surveyTime) { tally, answered in
            var lines = ["sessions that move to the new primary: \(tally.movable)"]
            if tally.busy > 0 {
                lines.append(
                    "sessions that move if their transaction ends within drain_timeout: \(tally.busy)")
            }
            if !tally.unmovable.isEmpty {
                let count = tally.unmovable.values.reduce(0, +)
                lines.append("sessions that end: \(count) (\(SessionObstacle.listed(tally.unmovable)))")
            }
            let silent = document.members.map(\.id).filter { !answered.contains($0) }.map(\.name)
            done(lines + silent.map { "the sessions through \($0) end: it does not answer, or is too old" })
        }
    }

    private func give(
        _ step: SessionOrder.Step, to members: [MemberID], timeout: Duration,
        _ done: @escaping (SessionTally, _ answered: [MemberID]) -> Void
    ) {
        let epoch = node.document?.currentLineage?.epoch ?? 0
        let order = SessionOrder(epoch: epoch, step, timeout: timeout)
        peers.askAll(members, PeerRequests.keptSessions, order, within: timeout + Self.margin) { answers in
            var (sum, answered) = (SessionTally(), [MemberID]())
            for answer in answers.all {
                guard let tally = answer.value else { continue }
                sum.add(tally)
                answered.append(answer.member)
            }
            done(sum, answered)
        }
    }

    private func giveAndWait(_ step: SessionOrder.Step, timeout: Duration) -> SessionTally {
        do {
            return try loop.call(within: timeout + Self.margin * 2) { [self] reply in
                give(step, to: step == .survey ? reachable : attentive ?? reachable, timeout: timeout) {
                    self.attentive = $1
                    reply($0)
                }
            } ?? SessionTally()
        } catch {
            Log.warning("the proxies get no order for their kept sessions: \(error)")
            return SessionTally()
        }
    }
}

extension SessionOrders: SessionMover {
    var listenerMark: String { SessionOrder.listenerMark }

    func prepare(until deadline: Deadline) {
        _ = giveAndWait(.survey, timeout: min(Self.surveyTime, deadline.remaining))
    }

    func hold(until deadline: Deadline) {
        while true {
            let left = deadline.remaining
            // The last round is long enough for the transactions that excused sessions have begun.
            let isLast = left < Self.holdTime * 2
            held.value = giveAndWait(.hold, timeout: isLast ? left : Self.holdTime)
            if isLast || held.value.busy == 0 { return }
            _ = giveAndWait(.excuse, timeout: Self.screeningTime)
            Deadline.pause(Self.excuseTime)
        }
    }

    func seal() {
        let tally = held.value
        if tally.groups > 0 || tally.busy > 0 {
            _ = giveAndWait(.seal(groups: tally.groups), timeout: Self.holdTime)
        }
    }
}
