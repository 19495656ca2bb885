internal import Lab

/// The rounds of a run with `--alarms`: one fault lasts until the hook has heard of it, or for a minute.
final class AlarmDrill {
    let scene: Scene
    let history: History
    let pager: Pager
    /// When each member was hit by a fault. A restart loop is a true alarm only after several of them.
    private var hits: [(member: String, at: Moment)] = []

    init(scene: Scene, history: History, pager: Pager) {
        (self.scene, self.history, self.pager) = (scene, history, pager)
    }

    /// Longer than the delay of `member-lost`.
    private static let absence = Duration.seconds(25)

    static let faults = stories + ScarcityJudge.faults

    /// The manual's maintenance, and a loss that other runs have no use for.
    private static let stories = [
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
        Fault(name: "lose-standbys") { scene in
            for node in scene.shuffled(without: try scene.cluster.primary()) { try scene.losePower(of: node) }
            return "all standbys lose their power, and the primary is healthy"
        },
        Fault(name: "freeze-all") { scene in
            for node in scene.cluster.nodes { scene.watch.overlook(node.name, true) }
            let halted = Stall.halt(scene.cluster.nodes.flatMap(\.processes))
            pause(.seconds(14))
            Stall.resume(halted)
            return "all machines are frozen for 14 s"
        },
    ]

    /// The members that a fault has hit.
    private func victims(of fault: String, primary: String?) -> [String] {
        let (all, drawn) = (scene.cluster.nodes.map(\.name), scene.drawn.map(\.name))
        return switch fault {
        case "power-of-all", "freeze-all", "stall-network", "ring", "restart-agents", "reboot-all": all
        case "lose-standbys", "stall-standbys": all.filter { $0 != primary }
        case "stall-primary": all.filter { $0 == primary }
        case "lose-quorum": Array(drawn.dropFirst())
        case "link", "halves": Array(drawn.prefix(2))
        // The others can't tell which side of a cut has the fault.
        case "deaf", "mute", "lossy": all
        default: Array(drawn.prefix(1))
        }
    }

    /// - Returns: the complaints.
    func round(strike: () throws -> Fault, repair: () throws -> Void) throws -> [String] {
        let (start, known) = (history.now, pager.calls.count)
        var judgesLoops = false
        var calls: [Pager.Call] {
            pager.calls.dropFirst(known).filter { judgesLoops || !isLoopOfEarlierFaults($0) }
        }
        let primary = scene.primary?.name
        let fault = try strike()
        let due = AlarmJudge.due(after: fault.name)
        let victim = fault.name == "lose-standbys" ? primary : scene.drawn.first?.name
        let judge = TruthJudge(fault: fault.name, victims: victims(of: fault.name, primary: primary))
        let scarcity = Scarcity.allCases.first { ScarcityJudge.faultName(of: $0) == fault.name }
        if scarcity == nil, !judge.causes.isEmpty { hits += judge.victims.map { ($0, .current) } }
        judgesLoops = scarcity == .agentMemory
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
        if let scarcity, let victim {
            complaints += ScarcityJudge(resource: scarcity, victim: victim, wasPrimary: victim == primary)
                .complaints(calls, downtime: history.longestGap(since: start), primary: scene.primary?.name)
        }
        try repair()
        if judgesLoops, let victim { hits += repeatElement((victim, .current), count: 3) }
        let limit = Moment.current + .seconds(60)
        while !AlarmJudge.unpaired(calls).isEmpty || !passes(["alarms"]), .current < limit {
            pause(.seconds(1))
        }
        if .current >= limit, !passes(["alarms"]) {
            complaints.append("NOT ONCE: `matriarch alarms` still fails")
        }
        if due == .silence { complaints.append(verdict) }
        printLine("           the hook heard \(calls)")
        let hasWitness = !["power-of-all", "reboot-all"].contains(fault.name)
        let untrue = try untruths(since: start, calls, judge, hasWitness: hasWitness)
        return (complaints.compactMap { $0 } + AlarmJudge.unpaired(calls) + untrue).map {
            "\($0), after \(fault.name)"
        }
    }

    /// Whether `call` is about a restart loop of a member that three faults have hit within ten minutes.
    private func isLoopOfEarlierFaults(_ call: Pager.Call) -> Bool {
        call.kind == "restart-loop"
            && hits.count { $0.member == call.member && .current - $0.at < .seconds(600) } >= 3
    }

    private func passes(_ words: [String]) -> Bool {
        scene.cluster.nodes.allSatisfy { $0.answer(to: words, within: .seconds(20)).refusal == nil }
    }

    /// Returns the complaints about the causes and durations in the alarms and events since `start`.
    private func untruths(since start: Int, _ calls: [Pager.Call], _ judge: TruthJudge, hasWitness: Bool)
        throws
        -> [String]
    {
        let (primary, since) = (try scene.cluster.primary(), history.clockTime(at: start))
        let lines = try primary.demand(["events", "--json", "--since", "10min"], within: Scene.limit)
        let events = try TruthJudge.Event.all(in: lines).filter { $0.time > since }
        let summaries = try primary.demand(["events", "--since", "10min"], within: Scene.limit)
            .split(separator: "\n").filter { $0.first?.isNumber == true && $0 > since }.map(String.init)
        let texts =
            calls.map(\.text) + events.map(\.text) + events.compactMap { $0.downtime?.reason } + summaries
        let longest = history.longestGap(since: start)
        let stated = Set(calls.map(\.text)).compactMap { text in
            TruthJudge.downtime(in: text).flatMap {
                // After a fault that stops writes twice, a text may speak of either interruption.
                TruthJudge.complaint(
                    about: text, stating: $0,
                    seen: history.gap(nearest: $0.length, since: start) ?? longest...longest,
                    hasWitness: hasWitness)
            }
        }
        return try judge.complaints(about: calls) + judge.complaints(aboutTexts: texts) + stated
            + events.compactMap { try complaint(about: $0, hasWitness: hasWitness) }
    }

    private func complaint(about event: TruthJudge.Event, hasWitness: Bool) throws -> String? {
        guard let told = event.downtime else { return nil }
        let opened = try history.moment(of: event.time)
        let began = opened - told.milliseconds * 1000
        let common = history.longestGap(since: began, begunBefore: opened)
        // In a switchover clients leave and return one by one, so any time up to the median's was seen.
        let usual = event.cause == "switchover" ? history.usualGap(since: began, begunBefore: opened) : common
        let (seen, length) = (common...max(common, usual), Duration.milliseconds(told.milliseconds))
        let text = "events says \(told.atLeast ? "≥ " : "")\(told.milliseconds) ms"
        printLine("           \(text), clients saw \(AlarmJudge.text(seen)): \(told.reason ?? event.text)")
        let ofOpening =
            event.kind == "open"
            ? AlarmJudge.complaint(aboutDowntime: length, isLowerBound: told.atLeast, seen: seen) : nil
        return ofOpening
            ?? TruthJudge.complaint(
                about: text, stating: (length, told.atLeast), seen: seen, hasWitness: hasWitness)
    }
}
