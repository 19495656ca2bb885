internal import Glibc
internal import Lab

/// Something that is done to the cluster, and lasts until everything is repaired.
struct Fault: Sendable {
    let name: String
    /// Whether the cluster must take writes again while it lasts.
    var isBorne = true
    /// The least time that the fault lasts: the cluster can't have noticed it sooner.
    var least: Duration = .seconds(0)
    var leastNodes = 3
    var needsDisks = false
    var needsArchive = false
    /// Whether the victim's postmaster dies of it while its backends still answer clients.
    var killsPostmaster = false
    /// - Returns: what was done, in words.
    let act: @Sendable (Scene) throws -> String

    static let all =
        cables + deaths + halts + machines + disks + slowness + orders + [inside] + Archive.faults + stalls

    private static let cables = [
        Fault(name: "isolate") { scene in
            try scene.cut(.everything, "is cut off from the others")
        },
        Fault(name: "deaf") { scene in try scene.cut(.incoming, "hears nobody and is heard") },
        Fault(name: "mute") { scene in try scene.cut(.outgoing, "hears the others and is not heard") },
        Fault(name: "lossy") { scene in try scene.cut(.some, "loses one packet of five, both ways") },
        Fault(name: "cut-replication") { scene in
            try scene.cut(.replication, "has no replication from or to the others")
        },
        Fault(name: "link") { scene in
            let pair = scene.shuffled()
            try scene.part([pair[0]], from: [pair[1]])
            return "\(pair[0].name) and \(pair[1].name) don't hear each other, the others hear both"
        },
        Fault(name: "halves", leastNodes: 5) { scene in
            let nodes = scene.shuffled()
            let few = Array(nodes.prefix(nodes.count / 2))
            try scene.part(few, from: Array(nodes.dropFirst(few.count)))
            return "\(few.map(\.name).joined(separator: " and ")) are cut off together"
        },
        Fault(name: "ring", leastNodes: 5) { scene in
            let nodes = scene.shuffled()
            for (index, node) in nodes.enumerated() {
                let far = nodes[(index + 1)...].enumerated().filter { (1...2).contains($0.offset) }
                try scene.part([node], from: far.map(\.element))
            }
            return "each hears a majority, and no two the same one"
        },
        Fault(name: "slow-cable") { scene in
            let delay = Duration.milliseconds(Int.random(in: 20...200, using: &scene.random))
            try scene.cluster.network?.stretchCable(to: delay)
            return "\(scene.cluster.nodes.last?.name ?? "") is \(delay.forPeople) away, each way"
        },
    ]

    /// A process that waits for a disk hung by an earlier fault can't die, so the disk is resumed first.
    private static let deaths: [Fault] = {
        let parts = [[ClusterNode.Part.agent], [.guardian], [.relay], [.postmaster], [.agent, .guardian]]
        return parts.map { parts in
            let names = parts.map(\.rawValue)
            let name = "kill-" + names.joined(separator: "-")
            // A postmaster dies with its guard.
            let killsPostmaster = parts.contains(.postmaster) || parts.contains(.guardian)
            return Fault(name: name, least: .seconds(4), killsPostmaster: killsPostmaster) { scene in
                let node = scene.victim()
                let text = "\(names.joined(separator: " and ")) of \(scene.called(node)) killed"
                scene.letDiskGoOn(of: node)
                for part in parts { try node.kill(part) }
                return text
            }
        }
    }()

    private static let halts = [ClusterNode.Part.agent, .guardian, .relay, .postmaster].map { part in
        // A postmaster that does not answer is given up after ten seconds.
        Fault(name: "stop-" + part.rawValue, least: .seconds(part == .postmaster ? 18 : 4)) { scene in
            let node = scene.victim()
            let text = "\(part.rawValue) of \(scene.called(node)) stands still"
            scene.halted += Stall.halt([try node.process(part)])
            return text
        }
    }

    private static let machines = [
        Fault(name: "power") { scene in
            let node = scene.victim()
            let text = "the machine of \(scene.called(node)) loses its power"
            try scene.losePower(of: node)
            return text
        },
        Fault(name: "power-of-all", isBorne: false) { scene in
            for node in scene.cluster.nodes { try scene.losePower(of: node) }
            return "all machines lose their power"
        },
        Fault(name: "lose-machine") { scene in
            let node = scene.victim()
            let text = "the machine of \(scene.called(node)) is lost with all that it held"
            try scene.replace(node)
            return text
        },
        Fault(name: "stop-machine") { scene in
            let node = scene.victim()
            let text = "the machine of \(scene.called(node)) stands still"
            scene.watch.overlook(node.name, true)
            scene.halted += Stall.halt(node.processes)
            return text
        },
    ]

    private static let stalls = Stall.allCases.map { stall in
        Fault(name: "stall-" + stall.rawValue) { scene in
            guard let primary = scene.primary else { return "there is no primary to stall" }
            // Most of them end about when the lease does.
            let most = [3000, 8000, 25_000].randomElement(using: &scene.random) ?? 3000
            let length = Duration.milliseconds(Int.random(in: 1000...most, using: &scene.random))
            if stall == .primary { scene.watch.overlook(primary.name, true) }
            try scene.cluster.suffer(stall, for: length, primary: primary)
            return "\(stall.title) for \(length.forPeople)"
        }
    }

    private static let disks = [
        Fault(name: "full-disk", needsDisks: true) { scene in
            let node = scene.victim()
            let text = "the disk of \(scene.called(node)) is full"
            try scene.fillDisk(of: node)
            return text
        },
        Fault(name: "hung-disk", least: .seconds(18), needsDisks: true) { scene in
            let node = scene.victim()
            let text = "the disk of \(scene.called(node)) hangs"
            try scene.hangDisk(of: node)
            return text
        },
        Fault(name: "read-only-state") { scene in
            let node = scene.victim()
            let text = "the agent of \(scene.called(node)) can't write its state"
            try scene.makeStateReadOnly(of: node)
            return text
        },
    ]

    /// Each comes with a loss or a switchover, since it does no harm by itself.
    private static let slowness = [
        Fault(name: "slow-replay") { scene in
            for node in scene.shuffled().dropFirst() { try scene.slowDown("startup", on: node) }
            pause(.seconds(5))
            let node = scene.victim()
            try scene.losePower(of: node)
            return "all members but one replay slowly, and \(node.name) loses its power"
        },
        Fault(name: "slow-checkpoints") { scene in
            let node = scene.victim()
            try scene.slowDown("checkpointer", on: node)
            return "\(scene.called(node)) has slow checkpoints; " + scene.ask(node, "switchover", "--no-wait")
        },
        Fault(name: "slow-disk", least: .seconds(4), needsDisks: true) { scene in
            let node = scene.victim()
            try scene.slowDisk(of: node)
            return "\(scene.called(node)) has a slow disk; " + scene.ask(node, "switchover", "--no-wait")
        },
    ]

    /// All later faults meet this misconfiguration: an operator takes back only what keeps clients out.
    private static let inside = Fault(name: "inside-postgres") { scene in
        guard let primary = scene.primary else { return "there is no primary to do anything in" }
        let session = try Session(primary.database, within: .seconds(10))
        let major = (try session.value("show server_version_num").flatMap { Int($0) } ?? 0) / 10_000
        scene.hasMisconfiguration = true
        let drawn = Misconfiguration.all.filter { $0.since <= major }.shuffled(using: &scene.random).prefix(3)
        scene.misconfigurationRemedies += drawn.compactMap(\.remedy)
        return drawn.map { misconfiguration in
            do {
                try misconfiguration.commit(in: scene.cluster, primary: primary)
                return "\(misconfiguration)"
            } catch { return "\(misconfiguration) (not whole: \(error))" }
        }.joined(separator: "; ")
    }

    /// What people do on any day. One that is refused has done nothing.
    private static let orders = [
        Fault(name: "switchover") { scene in scene.ask(scene.victim(), "switchover", "--no-wait") },
        Fault(name: "signal") { scene in
            guard let primary = scene.primary else { return "nobody to hand over" }
            try primary.signalAgent(SIGUSR1)
            return "\(primary.name) is asked by signal to hand over"
        },
        Fault(name: "upgrade") { scene in
            for node in scene.cluster.nodes {
                try node.signal(SIGUSR2, .relay)
                try node.signalAgent(SIGUSR2)
            }
            return "all agents and relays make place for their successors"
        },
        Fault(name: "restart-agents") { scene in
            for node in scene.shuffled() {
                scene.letDiskGoOn(of: node)
                if node.agentPID != nil { try node.kill(.agent) }
                try node.start()
            }
            return "all agents are restarted, one after the other"
        },
        Fault(name: "restart-postgres") { scene in
            let node = scene.victim()
            return scene.ask(node, "restart", node.name)
        },
        Fault(name: "pause") { scene in scene.ask(scene.victim(), "pause") },
        Fault(name: "remove-member") { scene in
            guard let primary = scene.primary else { return "nobody can remove a member" }
            let node = scene.shuffled(without: primary)[0]
            // A removed member comes back only as a new one.
            try scene.requireReplaceable(node)
            let told = scene.ask(primary, "member", "remove", "--yes", node.name)
            if told.contains("refused") { return told }
            try scene.replace(node, keepingData: true)
            return told + ", and comes back as a new one"
        },
    ]
}

extension Scene {
    fileprivate func cut(_ what: Network.Cut, _ words: String) throws -> String {
        let node = victim()
        let text = "\(called(node)) \(words)"
        try node.cut(what)
        return text
    }

    /// Nothing goes from one side to the other any more, nor back.
    fileprivate func part(_ some: [ClusterNode], from others: [ClusterNode]) throws {
        for one in some {
            for other in others {
                try one.cut(from: other)
                try other.cut(from: one)
            }
        }
    }

    /// One that gets no answer in time counts as refused.
    fileprivate func ask(_ node: ClusterNode, _ words: String...) -> String {
        let text = "matriarch \(words.joined(separator: " "))"
        do {
            let outcome = try node.command(words, within: .seconds(250))
            let said = outcome.error.split(whereSeparator: \.isNewline).last ?? ""
            return outcome.status == 0 ? text : "\(text): refused: \(said)"
        } catch {
            return "\(text): refused: \(error)"
        }
    }
}
