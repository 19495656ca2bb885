import Config
import Consensus
import Platform
import Proxy
import Supervision

/// Distributes the commands with which the primary moves client sessions to its successor
/// (docs/internals/sessions.md: A move). On the primary, this class sends each command to the members'
/// agents. On every member, it passes the command on to the local proxy.
final class ProxySessionCommandRelay: PeerService {
    private static let forecastTime = Duration.seconds(15)

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.keptSessions) { order, reply in
            let deadline = BootClock.now() + order.timeout + SessionMoveCommand.margin / 2
            guard
                let call = ProxyControlRequest(
                    in: node.configuration.runtimeDirectory, on: loop, until: deadline)
            else { return reply(SessionTally()) }
            call.give(order) { reply($0) }
        }
    }

    private var reachable: [MemberID] { node.status().members.filter(\.reachable).map { MemberID($0.name) } }

    /// Asks the proxies what a switchover would do to their client sessions, and passes `done` a summary as
    /// lines for the operator.
    func forecast(_ done: @escaping ([String]) -> Void) {
        guard let document = node.document, document.keepsSessions else { return done([]) }
        let order = ProxySessionCommand(
            epoch: document.currentLineage?.epoch ?? 0, .survey, timeout: Self.forecastTime)
        give(order, to: reachable) { answers in
            let tally = answers.reduce(into: SessionTally()) { $0.add($1.tally) }
            var lines = ["sessions that move to the new primary: \(tally.movable)"]
            if tally.busy > 0 {
                lines.append(
                    "sessions in a transaction: \(tally.busy) (they move to the new primary if the "
                        + "transaction ends within drain_timeout, and are terminated otherwise)")
            }
            if !tally.unmovable.isEmpty {
                let count = tally.unmovable.values.reduce(0, +)
                lines.append("sessions that end: \(count) (\(SessionObstacle.listed(tally.unmovable)))")
            }
            let silent = document.members.map(\.id).filter { !answers.map(\.member).contains($0) }.map(\.name)
            done(
                lines
                    + silent.map {
                        "the sessions through the proxy on \($0) will be disconnected: that member does "
                            + "not answer, or its Matriarch version is too old"
                    })
        }
    }

    func give(_ move: SessionMoveCommand, _ done: @escaping ([SessionMoveReply]) -> Void) {
        let step: ProxySessionCommand.Step =
            switch move.step {
            case .survey(let parks): parks ? .park : .survey
            case .hold: .hold
            case .excuse: .excuse
            case .seal(let groups, let isRestart): .seal(groups: groups, isRestart: isRestart)
            }
        let slots = move.slots.map { all in
            Dictionary(
                all.map {
                    (ConnectionSlots.ConnectionLimitScope(role: $0.role, database: $0.database), $0.count)
                }
            ) {
                min($0, $1)
            }
        }
        give(
            ProxySessionCommand(epoch: move.epoch, step, timeout: move.timeout, slots: slots),
            to: move.members
        ) {
            answers in
            done(answers.map { SessionMoveReply($0, busy: $1.busy, groups: $1.groups, unread: $1.unread) })
        }
    }

    private func give(
        _ order: ProxySessionCommand, to members: [MemberID],
        _ done: @escaping ([(member: MemberID, tally: SessionTally)]) -> Void
    ) {
        peers.askAll(
            members, PeerRequests.keptSessions, order, within: order.timeout + SessionMoveCommand.margin
        ) {
            answers in
            done(answers.all.compactMap { answer in answer.value.map { (answer.member, $0) } })
        }
    }
}
