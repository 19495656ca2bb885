public import Consensus
public import Supervision

/// The source of a demotion: a standby of the cluster, until a test promotes it.
extension Cluster {
    /// The source, a new one or a former primary, becomes a standby of the cluster's primary.
    public func makeSourceFollow(_ member: MemberID) {
        let primary = machine(member)
        let site = world.machine(Machine.sourceName) ?? world.addMachine(Machine.sourceName, founders: nil)
        if !site.hardware.isAlive { site.hardware.start() }
        // A standby cluster clones its source again after a failover that has left it diverged.
        if site.postgres.directory == nil || !hasAllOfSource(member) {
            site.postgres.closeStreams()
            site.postgres.vanish()
            site.postgres.directory = primary.postgres.directory
        }
        if !site.postgres.isAlive { site.postgres.start(asPrimary: false, nil) }
        let upstreams = world.machines.compactMap { $0.postgres.server?.upstream }
        guard var upstream = upstreams.first(where: { $0.member == member }) else {
            return world.fail("second site", "no member follows \(member)")
        }
        upstream.applicationName = "standby_site"
        (upstream.usesSourceRole, upstream.foreignParameters) = (true, [:])
        site.postgres.openGate(towards: upstream)
    }

    /// - Parameter skipping: how many timeline numbers are left out.
    public func promoteSource(skipping: Timeline = 0) {
        source.postgres.closeGate()
        source.postgres.cutPiece()
        source.failOverAsSource(losing: 0, skipping: skipping)
    }

    /// The source may write beside the cluster, and lack its commits.
    public func forceSource(skipping: Timeline) {
        (source.isExcused, world.isSourceForced) = (true, true)
        promoteSource(skipping: skipping)
    }

    /// Whether the source has all WAL that the member has.
    public func sourceHasAll(of member: MemberID) -> Bool {
        guard let theirs = source.postgres.directory?.log, let mine = machine(member).postgres.directory?.log
        else { return false }
        return world.wal.contains(mine, in: theirs)
    }

    public func askForDemotion(at member: MemberID, _ answer: @escaping (CommandAnswer) -> Void) {
        world.ask(Self.demotion, of: machine(member), answer)
    }

    /// Asks until the leader has decided, as the command line does.
    public func demoteCluster(at member: MemberID) -> CommandAnswer? {
        let plan = planDemotion(at: member)
        return plan?.verdict == .accepted ? decision(on: Self.demotion, at: member) : plan
    }

    /// The dry run with which the command line begins.
    public func planDemotion(at member: MemberID) -> CommandAnswer? {
        decision(on: .demoteCluster(source: Machine.sourceLogin, dryRun: true), at: member)
    }

    private static let demotion = Command.demoteCluster(source: Machine.sourceLogin, dryRun: false)
}
