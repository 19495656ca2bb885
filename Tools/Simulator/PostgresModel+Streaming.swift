import Consensus
import Supervision

/// How a standby gets its WAL: one stream from its upstream, which repairs loss by itself and ends when the
/// other side was silent for too long.
extension PostgresModel {
    static let retryInterval = Duration.milliseconds(100)
    /// A refused standby asks again, too, but nothing will change soon.
    static let refusedRetryInterval = Duration.seconds(1)
    static let resendInterval = Duration.milliseconds(200)
    static let chunkInterval = Duration.milliseconds(100)

    /// wal_receiver_timeout and wal_sender_timeout, as managed.
    var streamTimeout: Duration { world.options.lease.clamped(to: .seconds(3)...(.seconds(10))) }

    // MARK: the standby's end

    /// Lets the walreceiver connect, to another upstream than before if that changed.
    func openGate(towards upstream: Upstream) {
        guard server?.phase == .standby || server?.phase == .recovering else { return }
        if server?.upstream == upstream, server?.isGateOpen == true { return }
        server?.mayFallBack = true
        if server?.receiver != nil, server?.upstream?.stream == upstream.stream {
            server?.upstream = upstream
            server?.mayFallBack = false
            return
        }
        endReceiver()
        server?.upstream = upstream
        server?.isGateOpen = true
        connectUpstream(after: .milliseconds(20))
    }

    func closeGate() {
        server?.isGateOpen = false
        server?.upstream = nil
        endReceiver()
    }

    func endReceiver() {
        connectAttempt += 1
        guard let receiver = server?.receiver else { return }
        server?.receiver = nil
        world.note(machine, "walreceiver ends")
        let source = world.network.machines[receiver.source]
        let delay = world.network.streamDelay(machine.index, source.index, &world.random)
        guard world.network.connects(machine.index, source.index, .replication) else { return }
        let index = machine.index
        world.schedule.add(after: delay, for: source.postgres.postmaster) {
            source.postgres.endSender(to: index, receiver: receiver.number)
        }
    }

    func connectUpstream(after delay: Duration) {
        let attempt = connectAttempt
        world.schedule.add(after: delay, for: postmaster) { [self] in
            guard attempt == connectAttempt, server?.phase == .standby, server?.isGateOpen == true,
                server?.receiver == nil, let upstream = server?.upstream
            else { return }
            // Postgres asks for more WAL only when it has replayed its own.
            if replayLeft > .zero { return connectUpstream(after: min(replayLeft, .seconds(1))) }
            defer { server?.mayFallBack = false }
            switch connect(to: upstream) {
            case nil: break
            case .some(let wait): connectUpstream(after: wait)
            }
        }
    }

    /// - Returns: when to try again; nil when a stream is up.
    private func connect(to upstream: Upstream) -> Duration? {
        guard let source = world.machine(at: upstream.address), source !== machine,
            world.network.connects(machine.index, source.index, .replication),
            source.postgres.postmaster.isRunning, let serving = source.postgres.server,
            serving.phase == .primary || serving.phase == .standby,
            let mine = directory, let theirs = source.postgres.directory
        else { return PostgresModel.retryInterval }
        if let refusal = refusal(upstream, mine: mine, theirs: theirs)
            ?? (mine.log.end < source.postgres.oldestWAL ?? .zero ? "the WAL has been removed" : nil)
            ?? source.postgres.loginRefusal(upstream, mayFallBack: server?.mayFallBack == true)
            ?? prepareStream(from: theirs.log)
        {
            world.note(machine, "no stream from \(source.id): \(refusal)")
            return PostgresModel.refusedRetryInterval
        }
        connectAttempt += 1
        let number = connectAttempt
        let end = (directory?.unreplayable ?? directory?.log ?? mine.log).end
        server?.receiver = Receiver(
            number: number, source: source.index, sourceLife: source.postgres.postmaster.life,
            name: upstream.applicationName, lastHeard: world.now)
        source.postgres.server?.senders[machine.index] = Sender(
            name: upstream.applicationName, slot: upstream.slot, receiver: number, sent: end, flushed: end,
            rule: serving.rule, isStreaming: end >= theirs.log.end)
        world.note(machine, "streams from \(source.id) as \(upstream.applicationName)")
        world.observe(.streamBegan(machine, from: source))
        watchStream(number)
        source.postgres.watchSender(to: machine, number, heard: world.now)
        source.postgres.pump(to: machine.index)
        let index = machine.index
        let way = world.network.streamDelay(machine.index, source.index, &world.random)
        world.schedule.add(after: way, for: source.postgres.postmaster) {
            guard source.postgres.server?.senders[index]?.receiver == number else { return }
            source.postgres.releaseWaiters(by: index)
        }
        return nil
    }

    private func refusal(_ upstream: Upstream, mine: Directory, theirs: Directory) -> String? {
        guard mine.systemIdentifier == theirs.systemIdentifier else { return "another system identifier" }
        if upstream.foreignParameters != nil { return nil }
        guard let configuration = theirs.configuration else { return "not configured" }
        guard configuration.memberAddresses.contains(machine.address),
            configuration.credentials.replicationRole == upstream.role
        else {
            return "no pg_hba.conf entry"
        }
        guard configuration.slots.contains(upstream.slot) else {
            return "replication slot \(upstream.slot) does not exist"
        }
        return nil
    }

    /// Notices a dead upstream: at once when its machine says so, by silence otherwise.
    private func watchStream(_ number: Int) {
        world.schedule.add(after: streamTimeout / 4, for: postmaster) { [self] in
            guard let receiver = server?.receiver, receiver.number == number else { return }
            let source = world.network.machines[receiver.source]
            let isReached = world.network.connects(machine.index, source.index, .replication)
            // A walsender that gave up while this machine was suspended resets at the next message.
            let lives =
                source.postgres.postmaster.isAlive && source.postgres.postmaster.life == receiver.sourceLife
                && source.postgres.server?.senders[machine.index]?.receiver == number
            if isReached, lives, source.postgres.postmaster.isRunning {
                server?.receiver?.lastHeard = world.now
            }
            let isReset = isReached && !lives && source.hardware.isRunning
            if isReset || world.now - receiver.lastHeard > streamTimeout {
                endReceiver()
                return connectUpstream(after: PostgresModel.retryInterval)
            }
            watchStream(number)
        }
    }

    // MARK: the server's end

    /// Notices a standby that is gone: at once when its machine says so, by silence otherwise.
    private func watchSender(to standby: Machine, _ receiver: Int, heard: WorldTime) {
        world.schedule.add(after: streamTimeout / 4, for: postmaster) { [self] in
            guard server?.senders[standby.index]?.receiver == receiver else { return }
            let isReached = world.network.connects(machine.index, standby.index, .replication)
            let lives = standby.postgres.server?.receiver?.number == receiver
            let heard = isReached && lives && standby.postgres.postmaster.isRunning ? world.now : heard
            if isReached && !lives && standby.hardware.isRunning || world.now - heard > streamTimeout {
                return endSender(to: standby.index, receiver: receiver)
            }
            watchSender(to: standby, receiver, heard: heard)
        }
    }

    func pumpAll() {
        guard let standbys = server?.senders.keys.sorted() else { return }
        for standby in standbys { pump(to: standby) }
    }

    /// Sends what the standby does not have yet, one piece at a time.
    func pump(to standby: Int) {
        guard let sender = server?.senders[standby], !sender.isBusy, !sender.isReloadPending,
            let log = directory?.log,
            sender.sent < log.end
        else { return }
        let most = world.troubles ? world.options.replicationRate / 10 : 10 << 20
        let upTo = LSN(min(log.end.bytes, sender.sent.bytes + most))
        server?.senders[standby]?.isBusy = true
        server?.senders[standby]?.sent = upTo
        if upTo >= log.end { server?.senders[standby]?.isStreaming = true }
        let isThrottled = upTo < log.end
        let way = world.network.streamDelay(machine.index, standby, &world.random)
        let delay = way + (isThrottled ? PostgresModel.chunkInterval : .zero)
        deliver(
            world.wal.prefix(of: log, upTo: upTo), to: world.network.machines[standby], sender.receiver,
            after: delay)
    }

    private func deliver(_ part: Log, to standby: Machine, _ receiver: Int, after delay: Duration) {
        let source = machine.index
        let life = postmaster.life
        world.schedule.add(after: delay, for: standby.postgres.postmaster) { [self] in
            guard standby.postgres.server?.receiver?.number == receiver else { return }
            if world.network.isCut(source, standby.index, .replication) {
                return deliver(part, to: standby, receiver, after: PostgresModel.resendInterval)
            }
            // Received is what is on its disk.
            if standby.doesStorageHang {
                return deliver(part, to: standby, receiver, after: PostgresModel.resendInterval)
            }
            standby.postgres.receive(part, from: machine)
            let way = world.network.streamDelay(standby.index, source, &world.random)
            acknowledge(part.end, from: standby, receiver, life, after: way)
        }
    }

    private func receive(_ part: Log, from source: Machine) {
        guard let mine = directory?.log else { return }
        if !world.wal.contains(mine, in: part) { world.observe(.receivedForeignBytes(machine, from: source)) }
        if directory?.unreplayable != nil {
            directory?.unreplayable = part
            world.schedule.add(after: .milliseconds(1), for: postmaster) { [self] in noticeFlaw() }
        } else {
            directory?.log = part
            queueForReplay(bytes: mine.end.behind(part.end))
        }
        passHistories()
        server?.hasReceived = true
        server?.receiver?.lastHeard = world.now
        if source.postgres.isWritable, position.lsn >= source.postgres.position.lsn {
            machine.hasOlderData = false
        }
        world.observe(.flushed(machine, from: source))
        pumpAll()
    }

    private func acknowledge(
        _ flushed: LSN, from standby: Machine, _ receiver: Int, _ life: Int, after delay: Duration
    ) {
        world.schedule.add(after: delay, for: postmaster) { [self] in
            guard postmaster.life == life, server?.senders[standby.index]?.receiver == receiver else {
                return
            }
            if world.network.isCut(standby.index, machine.index, .replication) {
                return acknowledge(
                    flushed, from: standby, receiver, life, after: PostgresModel.resendInterval)
            }
            server?.senders[standby.index]?.flushed = flushed
            server?.senders[standby.index]?.isBusy = false
            releaseWaiters(by: standby.index)
            pump(to: standby.index)
        }
    }

    func endSender(to standby: Int, receiver: Int) {
        guard server?.senders[standby]?.receiver == receiver else { return }
        server?.senders[standby] = nil
        world.note(machine, "walsender to \(world.network.machines[standby].id) ends")
    }

    /// The server is gone: standbys that can be told are told.
    func closeStreams() {
        for other in world.network.machines where other.postgres.server?.receiver?.source == machine.index {
            guard world.network.connects(machine.index, other.index, .replication),
                let number = other.postgres.server?.receiver?.number
            else { continue }
            let delay = world.network.streamDelay(machine.index, other.index, &world.random)
            world.schedule.add(after: delay, for: other.postgres.postmaster) {
                guard other.postgres.server?.receiver?.number == number else { return }
                other.postgres.endReceiver()
                other.postgres.connectUpstream(after: PostgresModel.retryInterval)
            }
        }
    }
}

extension Upstream {
    /// Without what a running stream does not depend on.
    fileprivate var stream: Upstream {
        var plain = self
        (plain.password, plain.formerPasswords) = ("", [])
        plain.tls?.keys = ClusterKeys(current: "")
        return plain
    }
}
