import Consensus
import Supervision

/// One run of a source's primary, as the agent that watches its port knows it.
struct SourceRun {
    let host: Int
    let postmasterLife: Int
    /// The watch ends with the agent that began it.
    let agentLife: Int
}

/// How an agent asks the hosts of another site.
extension OrderLane {
    func survey(_ plan: SourceProbeRequest) -> SourceClusterStatus {
        var view = SourceClusterStatus()
        let own =
            postgres.server?.phase == .standby && plan.purpose == .following ? postgres.directory?.log : nil
        (view.own, view.ownForks) = (own.map(world.wal.position), own.map(world.wal.forks) ?? [])
        func rank(_ server: SourceClusterStatus.SourceServer) -> (Int, Timeline, LSN) {
            (server.isPrimary ? 1 : 0, server.position.timeline, server.position.lsn)
        }
        view.server = plan.hosts.compactMap { ask($0, &view) }.max { rank($0) < rank($1) }
        if let end = plan.own, let server = view.server, server.systemIdentifier == plan.systemIdentifier {
            view.comparison = world.machine(at: server.host.address).flatMap { compare(end, with: $0) }
        }
        guard plan.purpose == .following else { return view }
        if let server = view.server, server.isPrimary, let host = world.machine(at: server.host.address) {
            if plan.systemIdentifier == server.systemIdentifier {
                host.postgres.clusterSlot = plan.hosts.first?.slot
            }
            machine.watchedRun = SourceRun(
                host: host.index, postmasterLife: host.postgres.postmaster.life,
                agentLife: machine.agent.process.life)
        } else if let own, world.wal.shutdowns.contains(own) {
            view.shutdown = view.own
        }
        if let run = machine.watchedRun, run.agentLife == machine.agent.process.life {
            let life = world.network.machines[run.host].postgres.postmaster.life
            view.port.lapse = life == run.postmasterLife ? nil : "it took connections"
        }
        return view
    }

    /// Connects to each primary that can be reached under the plan's notice.
    ///
    /// - Returns: how long the survey takes before it asks the hosts again.
    func giveNotice(_ plan: SourceProbeRequest) -> Duration {
        guard let name = plan.notice else { return .zero }
        var (view, time) = (SourceClusterStatus(), Duration.zero)
        for upstream in plan.hosts where ask(upstream, &view)?.isPrimary == true {
            time = SourceProbeRequest.noticeTime
            world.machine(at: upstream.address)?.postgres.server?.notice = (name, world.now + time)
        }
        return view.blindness == nil ? time : .seconds(3)
    }

    /// - Returns: nil when the upstream does not answer.
    func compare(_ plan: WALComparisonPlan) -> WALComparison? {
        guard let host = world.machine(at: plan.upstream.address),
            refusal(of: host, plan.upstream, plan.systemIdentifier) == nil
        else { return nil }
        return compare(plan.own, with: host)
    }

    private func compare(_ end: WALPosition, with host: Machine) -> WALComparison? {
        guard let mine = postgres.directory?.log, let theirs = host.postgres.directory?.log else {
            return nil
        }
        let wal = world.wal
        let own = WALHistory(end: end, forks: wal.forks(leadingTo: mine).filter { $0.child <= end.timeline })
        let other = WALHistory(end: wal.position(of: theirs), forks: wal.forks(leadingTo: theirs))
        return WALComparison(own: own, theirs: other) { position in
            if position.lsn < host.postgres.oldestWAL ?? .zero { return nil }
            return wal.prefix(of: mine, upTo: position.lsn) == wal.prefix(of: theirs, upTo: position.lsn)
        }
    }

    /// - Returns: nil when the host does not answer. The view gets a doubt unless it refuses connections.
    private func ask(_ upstream: Upstream, _ view: inout SourceClusterStatus) -> SourceClusterStatus
        .SourceServer?
    {
        guard let host = world.machine(at: upstream.address) else { return nil }
        guard world.network.connects(machine.index, host.index, .replication), host.hardware.isRunning,
            !host.postgres.postmaster.isPaused
        else {
            view.doubts.append("timed out")
            view.blindness = "timed out"
            return nil
        }
        guard let theirs = host.postgres.directory, host.postgres.isAlive else { return nil }
        guard host.postgres.isWritable || host.postgres.server?.phase == .standby else {
            view.doubts.append("the database system is starting or shutting down")
            return nil
        }
        var server = SourceClusterStatus.SourceServer(
            host: .init(address: upstream.address, port: upstream.port),
            systemIdentifier: theirs.systemIdentifier, position: host.postgres.position,
            isPrimary: host.postgres.isWritable)
        server.forks = world.wal.forks(leadingTo: theirs.log)
        let major = postgres.directory?.major ?? theirs.major
        server.upgrade = major < theirs.major ? major...theirs.major : nil
        return server
    }
}
