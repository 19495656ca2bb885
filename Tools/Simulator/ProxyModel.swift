import Consensus
import Supervision

/// The kept sessions of one machine's proxy: idle ones, a listener, and one that runs a transaction after the
/// other. It outlives the agent, and follows the routes that the agent has given it.
final class ProxyModel {
    unowned let machine: Machine
    /// The Postgres that the sessions are with.
    private(set) var server: (machine: Machine, life: Int, epoch: Term)?
    private(set) var hold: (epoch: Term, since: WorldTime, isClosed: Bool)?
    /// The idle sessions that still have a server.
    private(set) var attached = 0
    private(set) var isSealed = false
    /// The busy session's transaction stays open until then.
    var busyUntil = WorldTime.zero
    /// That transaction ends only after a held session has gone on.
    var awaitsHeldSession = false
    /// How often all sessions have gone on with another Postgres, and how often one has ended.
    private(set) var (moves, losses) = (0, 0)

    /// What reading and parking takes for one session.
    private static let parkingTime = Duration.milliseconds(5)

    init(_ machine: Machine) { self.machine = machine }

    private var world: World { machine.world }
    private var isBusy: Bool { awaitsHeldSession || world.now < busyUntil }
    var hasListener: Bool { world.options.hasListeners && machine.index.isMultiple(of: 2) }

    func vanish() { (server, hold, isSealed) = (nil, nil, false) }

    func follow(_ route: Route) {
        guard world.options.keepsSessions else { return }
        guard case .primary(let epoch, let host, _, _) = route, let primary = world.machine(at: host) else {
            hold?.isClosed = true
            return
        }
        if let hold, hold.epoch == epoch, !hold.isClosed, world.now - hold.since < .seconds(1) { return }
        let life = primary.postgres.postmaster.life
        if let server, server.machine !== primary || server.life != life {
            let isWhole = hold != nil && !isBusy && (isSealed || !hasListener)
            if isWhole { moves += 1 } else { losses += 1 }
            (busyUntil, awaitsHeldSession) = (.zero, false)
        }
        if hold != nil || server?.life != life { attached = world.options.idleSessions }
        (server, hold, isSealed) = ((primary, life, epoch), nil, false)
    }

    func take(_ order: SessionMoveCommand, _ answer: @escaping (SessionMoveReply) -> Void) {
        func reply(after time: Duration, unread: Int = 0) {
            world.schedule.add(after: min(time, order.timeout), for: machine.hardware) { [self] in
                let isHeld = hold != nil
                answer(
                    SessionMoveReply(
                        machine.id, busy: isHeld && isBusy ? 1 : 0, groups: isHeld && hasListener ? 1 : 0,
                        unread: unread))
            }
        }
        guard machine.route.epoch == order.epoch else { return reply(after: .zero) }
        switch order.step {
        case .survey(let parks):
            let count = parks ? min(attached, Int(order.timeout / Self.parkingTime)) : 0
            attached -= count
            reply(after: Self.parkingTime * (count + 1), unread: parks ? attached : 0)
        case .hold:
            let isClosed = if case .primary = machine.route { false } else { true }
            hold = (order.epoch, world.now, isClosed)
            busyUntil = max(busyUntil, world.now + world.random.duration(upTo: .milliseconds(50)))
            reply(after: awaitsHeldSession ? order.timeout : busyUntil - world.now)
        case .excuse:
            awaitsHeldSession = false
            reply(after: .milliseconds(1))
        case .seal:
            isSealed = true
            reply(after: .milliseconds(1))
        }
    }
}

extension Agent {
    /// As the daemon does: each member's agent asks its proxy, and what is lost on the way is not repeated.
    func orderProxies(_ order: SessionMoveCommand) {
        let world = machine.world
        world.observe(.orderedProxies(machine, order))
        var answers: [SessionMoveReply]? = []
        func conclude() { if let all = answers.take() { feed(.proxiesAnswered(order.number, all)) } }
        func send(from: Machine, to: Machine, _ arrived: @escaping () -> Void) {
            if world.network.isCut(from.index, to.index, .agents) || !from.agent.process.isAlive { return }
            let ways = from === to ? [.zero] : world.network.deliveries(from.index, to.index, &world.random)
            if let delay = ways.first { world.schedule.add(after: delay, for: to.agent.process, arrived) }
        }
        let life = process.life
        for peer in order.members.compactMap(world.machine) {
            send(from: machine, to: peer) { [self] in
                peer.proxy.take(order) { [self] answer in
                    send(from: peer, to: machine) { [self] in
                        guard process.life == life else { return }
                        answers?.append(answer)
                        if answers?.count == order.members.count { conclude() }
                    }
                }
            }
        }
        world.schedule.add(
            after: order.members.isEmpty ? .zero : order.timeout + SessionMoveCommand.margin, for: process,
            conclude)
    }
}
