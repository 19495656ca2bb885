internal import Consensus
internal import FoundationEssentials
internal import Glibc
internal import Lab
internal import Platform

/// The cluster and all that can be broken of it. `repair` puts everything right, whatever it was.
final class Scene {
    static let limit: Duration = .seconds(120)
    static let lease: Duration = .seconds(2)
    let cluster: Cluster
    let watch: SingleWriterWatch
    /// Nil in a run without backups.
    let archive: Archive?
    /// Nil in a run without an operator.
    let files: MemberFiles?
    /// Whether anything of `Misconfiguration.all` was done.
    var hasMisconfiguration = false
    /// The statements that an operator has yet to run to take the misconfiguration back.
    var misconfigurationRemedies: [String] = []
    /// The generator for the current fault.
    var random = SeededRandom(seed: 0)
    /// The nodes that the current fault has drawn, the victim first.
    private(set) var drawn: [ClusterNode] = []
    /// Of each node, with its data and its state. Without loop devices there are none, and disks are left
    /// alone.
    private let disks: [String: HangingDisk]
    private var fullDisks: Set<String> = []
    private var slowDisks: [String: Routine] = [:]
    private var slowProcesses: [Routine] = []
    /// Stopped by a fault, and not by a guard.
    var halted: [Processes.Entry] = []
    /// The functions that end the current shortages.
    var reliefs: [() throws -> Void] = []
    private var readOnly: Set<String> = []
    /// The node that lost its state since the cluster was whole; only people could judge a second such loss.
    private var forgetful: String?

    /// - Parameter operations: those that the cluster must be made for; nil in a run without an operator.
    init(nodes: Int, archives: Bool = false, keepsSessions: Bool = false, operations: [Operation]? = nil)
        throws
    {
        var settings = ["lease_duration": "\(Scene.lease.wholeSeconds)s"]
        if keepsSessions { settings["proxy_sessions"] = "keep" }
        let needs = (operations ?? []).map(\.need)
        var options = Cluster.Options(nodes: nodes, placement: .namespaces, settings: settings, volumes: true)
        // For a standby cluster.
        options.spares = operations == nil ? 0 : 1
        // Misconfigurations are made in the database postgres.
        options.database = "app"
        options.ownPostgres = needs.contains(.twoMinors)
        cluster = try Cluster(options)
        // Records then cross the end of a segment often. An operator and an archive work with the usual size.
        if operations == nil, !archives { try cluster.useSmallSegments() }
        archive = archives ? Archive(cluster: cluster) : nil
        disks = try HangingDisk.isPossible ? Scene.makeDisks(cluster) : [:]
        files = operations == nil ? nil : try MemberFiles(cluster, hasDisks: !disks.isEmpty)
        watch = SingleWriterWatch(at: cluster.databaseEndpoints, isLocal: true)
        if needs.contains(.newerMajor) || needs.contains(.repository) {
            try cluster.wrapPgBackRest(
                Machine.newestPgBackRest ?? cluster.machine.pgBackRest,
                in: "case \"$*\" in *pg_wal/*) test -e \(slowMark) && sleep 8 ;; esac")
        }
        for node in cluster.nodes.dropFirst() where operations != nil && hasDisks {
            try node.configure(["wal_directory": node.volume + "/wal"])
        }
        // So that this cable can be made long while it is in use.
        try cluster.moveAway([cluster.nodes[nodes - 1]], by: .zero)
    }

    /// With room for all the WAL that members keep for one that is down.
    private static func makeDisks(_ cluster: Cluster) throws -> [String: HangingDisk] {
        try cluster.nodes.reduce(into: [:]) { disks, node in
            disks[node.name] = try HangingDisk(at: node.ownVolume, megabytes: 4000)
            try node.makeDirectory(onVolume: "state")
            try node.configure([
                "data_directory": node.volume + "/data", "state_directory": node.volume + "/state",
            ])
        }
    }

    var hasDisks: Bool { !disks.isEmpty }

    /// While this file exists, each push to the archive takes eight seconds more.
    var slowMark: String { cluster.directory + "/slow-archive" }

    func beginFault(seed: UInt64) { (random, drawn) = (SeededRandom(seed: seed), []) }

    /// The primary most of the time: there is most to break.
    func victim() -> ClusterNode {
        if random.chance(0.6), let primary { drawn = [primary] } else { drawn = [shuffled()[0]] }
        return drawn[0]
    }

    func shuffled(without spared: ClusterNode? = nil) -> [ClusterNode] {
        drawn = cluster.nodes.filter { $0.name != spared?.name }.shuffled(using: &random)
        return drawn
    }

    var primary: ClusterNode? {
        let names = cluster.nodes.compactMap { node in
            (try? node.view()).flatMap { $0.writable ? $0.primary : nil }
        }
        return names.first.flatMap { try? cluster.node($0) }
    }

    func called(_ node: ClusterNode) -> String {
        node.name + (node.name == primary?.name ? ", the primary," : "")
    }

    // MARK: Machines and disks

    /// What was not synced is lost with it.
    func losePower(of node: ClusterNode) throws {
        letDiskGoOn(of: node)
        // The agent would otherwise outlive the disk, and raise an alarm about it.
        if let agent = try? node.process(.agent) { _ = Stall.halt([agent]) }
        try disks[node.name]?.losePower()
        try node.losePower()
        // An agent whose last thread is still ending would count as running, and not be started again.
        try until("the agent of \(node.name) has ended", within: Scene.limit) { node.agentPID == nil }
        try disks[node.name]?.returnPower()
        fullDisks.remove(node.name)
    }

    func requireReplaceable(_ node: ClusterNode) throws {
        if let forgetful, forgetful != node.name { throw LabError("\(forgetful) was lost already") }
    }

    /// A new machine of the same name and address, perhaps with the old one's data.
    func replace(_ node: ClusterNode, keepingData: Bool = false) throws {
        try requireReplaceable(node)
        forgetful = node.name
        try losePower(of: node)
        let volume = hasDisks ? node.ownVolume : node.directory
        for name in ["state"] + (keepingData ? [] : ["data", "data.diverged", "wal"]) {
            let path = "\(volume)/\(name)"
            if FileManager.default.fileExists(atPath: path) {
                try FileManager.default.removeItem(atPath: path)
            }
        }
        if hasDisks { try node.makeDirectory(onVolume: "state") } else { try node.eraseEverything() }
        if let files {
            let others = cluster.others(than: node)
            let primary = primary
            try files.provide(node, from: others.first { $0 === primary } ?? others[0])
        }
        // Or the next loss of power would bring the old machine back.
        try disks[node.name]?.flush()
    }

    func hangDisk(of node: ClusterNode) throws {
        letDiskGoOn(of: node)
        try disks[node.name]?.hang()
    }

    /// Resumes a hung disk, since a process that waits for it can't be killed; ignored if it does not hang.
    func letDiskGoOn(of node: ClusterNode) {
        slowDisks.removeValue(forKey: node.name)?.stop()
        try? disks[node.name]?.goOn()
    }

    func slowDisk(of node: ClusterNode) throws {
        letDiskGoOn(of: node)
        slowDisks[node.name] = try HangingDisk(madeAt: node.ownVolume).slowDown()
    }

    /// That process of each Postgres there runs for a hundredth of the time.
    func slowDown(_ title: String, on node: ClusterNode) throws {
        let routine = try Routine("slow-process", state: Processes.Entry?.none) { process in
            if process.map(Processes.isAlive) != true { process = node.postgresProcess(title) }
            guard let process else { return pause(.milliseconds(200)) }
            Processes.signal(SIGSTOP, process)
            pause(.milliseconds(990))
            Processes.signal(SIGCONT, process)
            pause(.milliseconds(10))
        }
        slowProcesses.append(routine)
    }

    /// Old WAL files are used again for a while, so somebody has to write.
    func fillDisk(of node: ClusterNode) throws {
        letDiskGoOn(of: node)
        guard let disk = disks[node.name], fullDisks.insert(node.name).inserted else { return }
        try disk.fill(leaving: 1 << 10)
        guard let primary, let session = try? Session(primary.database, within: .seconds(5)) else { return }
        let junk = "select pg_logical_emit_message(false, 'junk', repeat('x', 1000000))"
        for _ in 0..<200 {
            guard (try? session.run(junk, within: .seconds(5))) != nil else { return }
        }
    }

    func makeStateReadOnly(of node: ClusterNode) throws {
        guard readOnly.insert(node.name).inserted else { return }
        try setState(of: node, isReadOnly: true)
    }

    private func setState(of node: ClusterNode, isReadOnly: Bool) throws {
        let directory = hasDisks ? node.ownVolume + "/state" : node.stateDirectory
        for slot in ["state.a", "state.b"] {
            // One that was lost meanwhile has none.
            chmod("\(directory)/\(slot)", isReadOnly ? 0o400 : 0o600)
        }
    }

    // MARK: Repairing

    /// Waits until the next loss costs nothing again.
    @discardableResult
    func becomeWhole() throws -> ClusterView {
        // Asked more often, the agents take the processor from the member that is on its way back.
        let view = try cluster.until(cluster.bearsALoss, within: Scene.limit, every: .milliseconds(250))
        forgetful = nil
        return view
    }

    /// Cables, disks, the repository, members' files, stopped and dead programs, a pause.
    func repair() throws {
        try cluster.network?.stretchCable(to: .zero)
        for routine in exchange(&slowProcesses, with: []) { routine.stop() }
        for relief in exchange(&reliefs, with: []) { try relief() }
        try archive?.repair()
        if Files.exists(slowMark) { try Files.removeDurably(slowMark) }
        for node in cluster.nodes {
            letDiskGoOn(of: node)
            if fullDisks.remove(node.name) != nil { try disks[node.name]?.makeRoom() }
            if readOnly.remove(node.name) != nil { try setState(of: node, isReadOnly: false) }
            try node.heal()
        }
        Stall.resume(exchange(&halted, with: []))
        try files?.repair()
        for node in cluster.nodes.shuffled(using: &random) where node.agentPID == nil { try node.start() }
        try cluster.until("nobody is paused", within: Scene.limit) {
            // An agent that has just started does not answer yet.
            let told = cluster.nodes.map { ($0, try? $0.get("/status").body) }
            guard let node = told.first(where: { $0.1?.contains("\"paused\":true") == true })?.0 else {
                return told.contains { $0.1 != nil }
            }
            return (try? node.command("resume").status) == 0
        }
        for node in cluster.nodes { watch.overlook(node.name, false) }
    }
}
