internal import FoundationEssentials
internal import Lab

/// The rounds of a run with `--alarms`: one fault lasts until the hook has heard of it, or for a minute.
struct AlarmDrill {
    private struct Event: Decodable {
        struct Downtime: Decodable {
            let milliseconds: Int
            let atLeast: Bool
        }

        let time: String
        let cause: String?
        let downtime: Downtime?
    }

    let scene: Scene
    let history: History
    let pager: Pager

    /// Longer than the delay of `member-lost`.
    private static let absence = Duration.seconds(25)

    /// The manual's maintenance, and a loss that other runs have no use for.
    static let faults = [
        Fault(name: "patch-node") { scene in
            let node = scene.victim()
            let text = "\(scene.called(node)) is shut down"
            _ = try node.stop()
            pause(absence)
            return text
        },
        Fault(name: "restart-all") { scene in
            try scene.victim().demand(["restart", "--rolling"], within: Scene.limit)
            return "matriarch restart --rolling"
        },
        Fault(name: "clone-again") { scene in
            let node = scene.shuffled(without: scene.primary)[0]
            try node.demand(["reinit", node.name], within: Scene.limit)
            return "matriarch reinit \(node.name)"
        },
        Fault(name: "reboot-all") { scene in
            let primary = try scene.cluster.primary()
            for node in scene.cluster.others(than: primary) + [primary] { _ = try node.stop() }
            return "all members are shut down, the primary last"
        },
        Fault(name: "lose-quorum") { scene in
            let nodes = scene.shuffled()
            for node in nodes.dropFirst() { try scene.losePower(of: node) }
            return "all but \(nodes[0].name) lose their power"
        },
    ]

    /// - Returns: the complaints.
    func round(strike: () throws -> Fault, repair: () throws -> Void) throws -> [String] {
        let (start, known) = (history.now, pager.calls.count)
        var calls: [Pager.Call] { Array(pager.calls.dropFirst(known)) }
        let fault = try strike()
        let (due, victim) = (AlarmJudge.due(after: fault.name), scene.drawn.first?.name)
        var verdict: String? { AlarmJudge.complaint(about: due, victim: victim, calls) }
        let end = Moment.current + .seconds(60)
        pause(max(fault.least, .seconds(5)))
        var complaints: [String?] = []
        if case .alarm = due {
            while verdict != nil, .current < end { pause(.milliseconds(500)) }
            complaints.append(verdict)
        } else if due == .anything, scene.cluster.nodes.contains(where: { $0.agentPID != nil }) {
            // What keeps the cluster from being whole for a minute must wake somebody, whatever it is.
            var isSilent: Bool { calls.isEmpty && !passes(["status", "--check"]) }
            while isSilent, .current < end { pause(.seconds(2)) }
            if .current >= end, isSilent {
                complaints.append("NO ALARM: status --check has failed for a minute")
            }
        }
        try repair()
        let limit = Moment.current + .seconds(60)
        while !AlarmJudge.unpaired(calls).isEmpty || !passes(["alarms"]), .current < limit {
            pause(.seconds(1))
        }
        if .current >= limit, !passes(["alarms"]) {
            complaints.append("NOT ONCE: `matriarch alarms` still fails")
        }
        if due == .silence { complaints.append(verdict) }
        printLine("           the hook heard \(calls)")
        return try (complaints.compactMap { $0 } + AlarmJudge.unpaired(calls) + downtimes(since: start)).map {
            "\($0), after \(fault.name)"
        }
    }

    private func passes(_ words: [String]) -> Bool {
        scene.cluster.nodes.allSatisfy { $0.answer(to: words, within: .seconds(20)).refusal == nil }
    }

    private func downtimes(since start: Int) throws -> [String] {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let lines = try scene.cluster.primary().demand(
            ["events", "--json", "--since", "10min"], within: Scene.limit)
        return try lines.split(separator: "\n").filter { $0.hasPrefix("{") }.compactMap { line in
            let event = try decoder.decode(Event.self, from: Data(line.utf8))
            let opened = try history.moment(of: event.time)
            guard let told = event.downtime, opened > start else { return nil }
            let began = opened - told.milliseconds * 1000
            let common = history.longestGap(since: began, begunBefore: opened)
            // In a switchover clients leave and return one by one, so any time up to the median's was seen.
            let usual =
                event.cause == "switchover" ? history.usualGap(since: began, begunBefore: opened) : common
            let seen = common...max(common, usual)
            printLine(
                "           events says \(told.atLeast ? "≥ " : "")\(told.milliseconds) ms, "
                    + "clients saw \(AlarmJudge.text(seen))")
            return AlarmJudge.complaint(
                aboutDowntime: .milliseconds(told.milliseconds), isLowerBound: told.atLeast, seen: seen)
        }
    }
}
