import Consensus
import Supervision

/// How commits wait for standbys, as Postgres does it: whether to wait is a flag that the checkpointer
/// publishes, for whom and how many each walsender decides by its own copy of the rule (syncrep.c).
extension PostgresModel {
    typealias Standbys = ManagedConfiguration.SynchronousStandbys

    /// A commit that is durable here and not acknowledged yet.
    struct Waiter {
        let log: Log
        let done: () -> Void
    }

    /// Commits of clients here are acknowledged at once.
    var acknowledgesAlone: Bool { isWritable && server?.isWaitPublished == false }

    /// A commit here needs no standby, by the rule or because the rule is not in force yet.
    var waitsForNoStandby: Bool { acknowledgesAlone || server?.rule == Standbys.none }

    /// Brings a rule into force in the running server, in each process in its own time.
    func reload(_ rule: Standbys) {
        guard let running = server, running.rule != rule else { return }
        server?.rule = rule
        ruleVersion += 1
        let version = ruleVersion
        for standby in running.senders.keys.sorted() { server?.senders[standby]?.isReloadPending = true }
        for (standby, sender) in running.senders.sorted(by: { $0.key < $1.key }) {
            world.schedule.add(after: reloadTime, for: postmaster) { [self] in
                guard server?.senders[standby]?.receiver == sender.receiver, version == ruleVersion else {
                    return
                }
                server?.senders[standby]?.rule = rule
                server?.senders[standby]?.isReloadPending = false
                world.observe(.ruleChanged(machine))
                releaseWaiters(by: standby)
                pump(to: standby)
            }
        }
        world.schedule.add(after: reloadTime, for: postmaster) { [self] in
            guard version == ruleVersion else { return }
            publishWait(rule != .none)
        }
        world.observe(.ruleChanged(machine))
    }

    /// Mostly at once; a process that is held up, or a checkpointer in a checkpoint, takes its time.
    private var reloadTime: Duration {
        let most: Duration = world.troubles && world.random.chance(0.05) ? .seconds(3) : .milliseconds(20)
        return .microseconds(100) + world.random.duration(upTo: most)
    }

    private func publishWait(_ isNeeded: Bool) {
        server?.isWaitPublished = isNeeded
        world.observe(.ruleChanged(machine))
        world.writersMayHaveChanged(machine)
        if !isNeeded { release { _ in true } }
    }

    func acknowledgeOrWait(_ log: Log, _ done: @escaping () -> Void) {
        guard server?.isWaitPublished == true else {
            world.observe(.acknowledged(machine, log))
            return done()
        }
        server?.waiters.append(Waiter(log: log, done: done))
    }

    /// A standby's reply arrived at its walsender, which releases commits by its own copy of the rule.
    func releaseWaiters(by standby: Int) {
        guard server?.waiters.isEmpty == false, let sender = server?.senders[standby],
            case .any(let needed, let names) = sender.rule, names.contains(sender.name), needed > 0,
            sender.isStreaming
        else { return }
        let flushed = (server?.senders.values.map { $0 } ?? []).filter { sender in
            guard sender.isStreaming, case .any(_, let names) = sender.rule else { return false }
            return names.contains(sender.name)
        }.map(\.flushed).sorted(by: >)
        guard flushed.count >= needed else { return }
        let upTo = flushed[needed - 1]
        release { $0.log.end <= upTo }
    }

    private func release(_ isFree: (Waiter) -> Bool) {
        let free = server?.waiters.filter(isFree) ?? []
        server?.waiters.removeAll(where: isFree)
        for waiter in free {
            world.observe(.acknowledged(machine, waiter.log))
            waiter.done()
        }
    }

    /// A session that came through 5432 looks around.
    func read() {
        guard isWritable, let log = server?.unread else { return }
        server?.unread = nil
        world.observe(.acknowledged(machine, log))
    }

    /// The LSN from which on no process goes by an older rule: a record written after all were
    /// told, once every walsender has passed it on.
    func beginBarrier() -> LSN {
        append(WriteAheadLog.checkpointBytes, write: nil)
        return position.lsn
    }

    var isWaitAsOrdered: Bool { server.map { $0.isWaitPublished == ($0.rule != .none) } ?? false }

    func laggards(behind barrier: LSN) -> [Int] {
        guard let senders = server?.senders else { return [] }
        return senders.filter { _, sender in
            sender.name.hasPrefix("matriarch:") && sender.isStreaming && sender.flushed < barrier
        }.map(\.key).sorted()
    }

    /// Ends a walsender; its standby connects anew.
    func endSender(to standby: Int) {
        guard let sender = server?.senders[standby] else { return }
        let other = world.network.machines[standby].postgres
        endSender(to: standby, receiver: sender.receiver)
        guard world.network.connects(machine.index, standby, .replication) else { return }
        let way = world.network.streamDelay(machine.index, standby, &world.random)
        world.schedule.add(after: way, for: other.postmaster) {
            guard other.server?.receiver?.number == sender.receiver else { return }
            other.endReceiver()
            other.connectUpstream(after: PostgresModel.retryInterval)
        }
    }
}
