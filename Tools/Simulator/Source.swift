public import Consensus
public import Supervision

/// What a machine knows of the runs of the source's Postgres.
struct SourceRuns {
    /// On the source its starts. On a member the run that it has last seen, whose port it watches.
    var count = 0
    /// Where the shutdown records of the earlier runs end.
    var shutdowns: [Position] = []
}

/// The source of a standby cluster: a primary on a machine without agent or guard, which takes any login.
extension Machine {
    static let sourceName: MemberID = "source"
    static let sourceLogin = SourceLogin(
        hosts: [.init(address: "source.herd", port: 5432)], role: "replicator", password: "s")

    var isSource: Bool { id == Machine.sourceName }

    func startAsSource() {
        if !hardware.isAlive { hardware.start() }
        if postgres.directory == nil {
            adopt(world.wal.create(timeline: 1), asStandby: true)
            postgres.directory?.isAdopted = false
        }
        sourceRuns.count += 1
        if postgres.directory?.stoppedCleanly == true { sourceRuns.shutdowns.append(postgres.position) }
        postgres.start(asPrimary: true, nil)
    }

    /// Another server takes over at the source's address.
    ///
    /// - Parameter lost: how many bytes of WAL it lacks.
    func failOverAsSource(losing lost: UInt64, skipping: Timeline = 0) {
        postgres.closeStreams()
        postgres.vanish()
        guard let log = postgres.directory?.log else { return }
        let kept = world.wal.whole(world.wal.prefix(of: log, upTo: LSN(log.end.bytes - lost)))
        let promoted = world.wal.promote(kept, to: world.wal.timeline(of: log) + 1 + skipping)
        postgres.directory?.log = promoted
        postgres.directory?.checkpointTimeline = world.wal.timeline(of: promoted)
        startAsSource()
    }
}

extension OrderLane {
    func survey(_ plan: SourceSurvey) -> SourceView {
        var view = SourceView()
        guard let source = world.machine(Machine.sourceName), let theirs = source.postgres.directory else {
            return view
        }
        let own = postgres.server?.phase == .standby && !plan.onlyAsks ? postgres.directory?.log : nil
        (view.own, view.ownForks) = (own.map(world.wal.position), own.map(world.wal.forks) ?? [])
        if !world.network.connects(machine.index, source.index, .replication) || !source.hardware.isRunning {
            (view.doubts, view.blindness) = (["timed out"], "timed out")
        } else if source.postgres.isWritable || source.postgres.server?.phase == .standby {
            machine.sourceRuns.count = source.sourceRuns.count
            view.server = SourceView.Server(
                host: Machine.sourceLogin.hosts[0], systemIdentifier: theirs.systemIdentifier,
                position: source.postgres.position, isPrimary: source.postgres.isWritable)
            view.server?.forks = world.wal.forks(leadingTo: theirs.log)
            let major = postgres.directory?.major ?? theirs.major
            view.server?.upgrade = major < theirs.major ? major...theirs.major : nil
        } else if source.postgres.isAlive {
            view.doubts = ["the database system is starting or shutting down"]
        }
        if theirs.stoppedCleanly, own == theirs.log { view.shutdown = view.own }
        if view.server == nil, let end = view.own, source.sourceRuns.shutdowns.contains(end) {
            view.shutdown = end
        }
        view.port.lapse = machine.sourceRuns.count == source.sourceRuns.count ? nil : "it took connections"
        return view
    }
}

extension Cluster {
    var source: Machine { machine(Machine.sourceName) }

    public func failOverSource(losing lost: UInt64 = 0) { source.failOverAsSource(losing: lost) }
    public func killSource() { source.postgres.kill() }
    public func startSource() { source.startAsSource() }
    public func stopSource() { source.postgres.beginStop(bound: .seconds(60), leavingBehind: []) }

    /// The source gets new data, as by pg_upgrade.
    public func upgradeSource(to major: Int) {
        source.postgres.closeStreams()
        source.postgres.vanish()
        let (log, system) = (world.wal.create(timeline: 1), world.random.next() >> 1)
        source.postgres.directory = PostgresModel.Directory(
            systemIdentifier: system, log: log, files: WALFiles(from: world.archive.number(of: log.end)),
            checkpointTimeline: 1, configuration: nil, major: major)
        source.startAsSource()
    }

    public func followUpgrade(to major: Int, at member: MemberID) -> CommandAnswer? {
        decision(on: .upgrade(request: .begin(major: major, programs: nil, dryRun: false)), at: member)
    }

    /// Sets `standby_source` for the next start of the member's agent; nil removes it.
    public func setSource(_ host: String?, on member: MemberID) {
        var login = Machine.sourceLogin
        login.hosts[0].address = host ?? ""
        machine(member).setSource(host == nil ? nil : login)
    }

    /// The member that streams from the source, once all others that run stream from it.
    public var head: MemberID? {
        let running = world.machines.filter { !$0.isSource && $0.hardware.isAlive }
        guard let head = running.first(where: { self.source(of: $0.id) == source.id }),
            running.allSatisfy({
                dataState($0.id) == .valid && ($0 === head || self.source(of: $0.id) == head.id)
            })
        else { return nil }
        return head.id
    }

    /// Whether the member has all WAL that the source has.
    public func hasAllOfSource(_ member: MemberID) -> Bool {
        guard let theirs = source.postgres.directory?.log, let mine = machine(member).postgres.directory?.log
        else {
            return false
        }
        return world.wal.contains(theirs, in: mine)
    }

    /// Asks until the leader has decided, as the command line does.
    public func promoteCluster(force: Bool = false, at member: MemberID) -> CommandAnswer? {
        decision(on: .promoteCluster(dryRun: false, force: force), at: member)
    }

    func decision(on command: Command, at member: MemberID) -> CommandAnswer? {
        for _ in 1...2000 {
            var answer: CommandAnswer?
            world.ask(command, of: machine(member)) { answer = $0 }
            run(within: .seconds(6)) { _ in answer != nil }
            if let answer, answer.verdict != .tryAgain { return answer }
            run(for: .milliseconds(30))
        }
        return nil
    }
}
