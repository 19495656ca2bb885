internal import Lab
internal import Platform

/// A round in which the agents' file operations fail, one after the other, while members start, freeze, are
/// promoted, follow, rewind and clone. No acknowledged row may be lost, and every member must recover.
struct FileFaultRound: Round {
    let fault: FileFault
    let share: Int

    /// Consecutive seeds go through every share for each kind of fault. The kinds have 16, 8 and 1 shares.
    init(seed: UInt64) {
        let shares = FileFaultInjector.shares
        let number = Int(seed % UInt64(shares + shares / 2 + 1))
        fault = number < shares ? .eio : number < shares + shares / 2 ? .kill : .short
        share = number % shares
    }

    var names: [String] { [fault.rawValue, "share \(share)"] }

    func makeGround() throws -> DrillGround { try DrillGround(isStrict: false) }

    func play(on ground: DrillGround) throws {
        let injector = try FileFaultInjector(fault, share: share, in: ground.cluster)
        try ground.start()
        let keeper = AgentKeeper(injector, ground.members)
        ground.attend = keeper.attend
        func step(_ name: String, on nodes: [ClusterNode], _ body: () throws -> Void) throws {
            let before = try injector.count
            try injector.arm(nodes, step: name)
            try body()
            try injector.disarm(nodes)
            ground.say("\(name): \(try injector.count - before) operations have failed")
        }
        let (lost, holder) = try leaveRowsOnOneStandby(ground)
        keeper.powerless = [lost.name]
        try step("failover", on: ground.others(than: lost)) {
            try holder.heal()
            try ground.checkPrimary()
            try ground.commit(1)
        }
        keeper.powerless = []
        try step("rewind", on: [lost]) {
            try lost.heal()
            try ground.checkEveryMember()
        }
        let cloned = ground.others(than: try ground.primary())[0]
        try step("clone", on: [cloned]) { try clone(cloned, ground) }
        try step("switchover", on: ground.members) {
            try switchOver(ground)
            try ground.checkEveryMember()
        }
        guard try injector.count > 0 else { throw LabError("no file operation has failed") }
    }

    /// Soon after a switchover, only one standby gets the newest commits, and the primary writes WAL that
    /// nobody gets. Both lose power.
    private func leaveRowsOnOneStandby(_ ground: DrillGround) throws -> (
        lost: ClusterNode, holder: ClusterNode
    ) {
        try switchOver(ground)
        try ground.checkEveryMember()
        let primary = try ground.primary()
        let standbys = ground.others(than: primary)
        try ground.stallStreams(to: [standbys[1]], from: primary)
        try ground.commit(5)
        try ground.stallStreams(to: standbys, from: primary)
        try ground.fill(1000, on: primary)
        try [primary, standbys[0]].losePower()
        return (primary, standbys[0])
    }

    private func switchOver(_ ground: DrillGround) throws {
        let old = try ground.primary()
        try ground.until("another member is the primary") {
            try ground.awaitWhole()
            if try ground.primary() !== old { return true }
            _ = try old.command("switchover", "--no-wait")
            return try ground.happens(within: .seconds(10)) {
                ground.writablePrimary.map { $0 !== old } == true
            }
        }
    }

    private func clone(_ node: ClusterNode, _ ground: DrillGround) throws {
        // Replay never writes this file.
        let file = node.dataDirectory + "/base/1/PG_VERSION"
        let old = Files.stamp(file)
        try ground.until("\(node.name) is cloned") {
            _ = try node.command("reinit", node.name, "--no-wait")
            return try ground.happens(within: .seconds(30)) { Files.stamp(file).map { $0 != old } == true }
        }
        try ground.checkEveryMember()
    }
}

/// Starts the agents that have ended, as systemd does. It also cuts short the pause of an agent after a
/// failure, which lasts up to a minute, but only if that agent has named the cause.
private final class AgentKeeper {
    private static let patience = Duration.seconds(3)

    /// The machines whose agents must stay down.
    var powerless: Set<String> = []
    private let injector: FileFaultInjector
    private let nodes: [ClusterNode]
    private var seen = (count: 0, at: Moment.current)
    /// How long the log of each node was when its agent was last started.
    private var logLengths: [String: Int] = [:]

    init(_ injector: FileFaultInjector, _ nodes: [ClusterNode]) {
        (self.injector, self.nodes) = (injector, nodes)
    }

    /// Returns whether another operation has failed since the last call.
    func attend() throws -> Bool {
        let count = try injector.count
        let isNew = count != seen.count
        if isNew { seen = (count, .current) }
        let isQuiet = .current - seen.at > Self.patience
        if isQuiet { seen.at = .current }
        for node in nodes where !powerless.contains(node.name) {
            if isQuiet, node.agentPID != nil, waitsAfterFailure(node) { try node.kill(.agent) }
            guard node.agentPID == nil else { continue }
            // An agent that ends again and again would otherwise stand back for minutes.
            try Files.removeDurably(node.stateDirectory + "/runs.json")
            logLengths[node.name] = node.log().utf8.count
            try node.start()
        }
        return isNew
    }

    private func waitsAfterFailure(_ node: ClusterNode) -> Bool {
        let lines = Substring(node.log().utf8.dropFirst(logLengths[node.name] ?? 0)).split(separator: "\n")
        return lines.contains { $0.contains("event=failed") && $0.contains("Input/output error") }
    }
}
