public import Consensus
public import Supervision

/// The source of a standby cluster: a primary on a machine without agent or guard, which takes any login.
extension Machine {
    static let sourceName: MemberID = "source"
    static let sourceLogin = SourceConnectionSettings(
        hosts: [.init(address: "source.herd", port: 5432)], role: "replicator", password: "s")

    var isSource: Bool { id == Machine.sourceName }

    func startAsSource() {
        if !hardware.isAlive { hardware.start() }
        if postgres.directory == nil {
            adopt(world.wal.create(timeline: 1), asStandby: true)
            postgres.directory?.isAdopted = false
        }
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
