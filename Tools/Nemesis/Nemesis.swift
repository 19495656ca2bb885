internal import Consensus
internal import Lab

/// Breaks a real herd again and again while clients work, and judges what they were told.
public final class Nemesis {
    public struct Options: Sendable {
        public var minutes = 10.0
        public var seed = UInt64.random(in: 1...9999)
        public var nodes = 3
        /// Only strikes and operations of these names; all when empty.
        public var only: Set<String> = []
        /// Only loads of these names; all when empty.
        public var loads: Set<String> = []
        /// Whether the cluster has backups, and is restored in the end.
        public var archives = false
        /// Whether an operator works between the strikes, and what the cluster says of its health is judged.
        public var hasOperator = false
        /// Where the history goes.
        public var history = ""

        public init() {}
    }

    public static var strikeNames: [String] { Strike.all.map(\.name) }
    public static var operationNames: [String] { Operation.all.map(\.name) }
    public static var loadNames: [String] { allLoads().map(\.name) }

    private static func allLoads() -> [any Load] { [InsertLoad(), AccountLoad(), BatchLoad(), ListLoad()] }

    private let options: Options
    private let scene: Scene
    private let history: History
    private let strikes: [Strike]
    private let operations: [Operation]
    /// Nil in a run without one.
    private let admin: Operator?
    private var rounds = 0
    /// How many of `HealthJudge`'s complaints were said when they arose.
    private var told = 0
    /// Draws strikes and pauses. A strike draws for itself: how often depends on how the herd is.
    private var plan: SeededRandom
    private var refusals = 0
    private var kills: [PostmasterKill] = []
    private var lastStrike = "no strike"
    private var complaints: [String] = []
    /// Of the members, when the herd did not come right.
    private var lastWords: [String]?
    private var firstGauges: [Gauge] = []
    private let loads: [any Load]
    private let clients: Clients

    /// Makes the herd; what happens is said line by line.
    public init(_ options: Options) throws {
        self.options = options
        let history = try History(at: options.history)
        self.history = history
        plan = SeededRandom(seed: options.seed)
        let operations = options.hasOperator ? try Operation.possible(in: options) : nil
        let scene = try Scene(nodes: options.nodes, archives: options.archives, operations: operations)
        (self.scene, self.operations) = (scene, operations ?? [])
        admin = scene.files.map { Operator(scene, $0, history) }
        strikes = Strike.all.filter { strike in
            (options.only.isEmpty || options.only.contains(strike.name))
                && strike.leastNodes <= options.nodes && (scene.hasDisks || !strike.needsDisks)
                && (options.archives || !strike.needsArchive)
        }
        if strikes.isEmpty, self.operations.isEmpty {
            throw LabError("none of \(options.only.sorted()) can be done here")
        }
        loads = Self.allLoads().filter { options.loads.isEmpty || options.loads.contains($0.name) }
        let readers: [any Load] = loads.compactMap { ($0 as? ListLoad)?.reader }
        clients = Clients(loads + readers, through: scene.herd.entrances, history)
    }

    /// - Returns: what was wrong; nothing when all is well.
    public func run() throws -> [String] {
        do {
            try begin()
            let end = Moment.current + .seconds(options.minutes * 60)
            do {
                while scene.watch.violations.isEmpty, .current < end {
                    if let admin { try round(with: admin) } else { try round() }
                }
            } catch {
                // What keeps the herd from coming right may have done worse: it is judged all the same.
                complaints.append("\(error)")
                lastWords = whatMembersWaitFor()
                try scene.mend()
                try admin?.runErrands()
            }
            stop()
            try judge()
        } catch {
            stop()
            complaints.append("\(error)")
        }
        complaints =
            scene.watch.violations + HealthJudge.complaints(history.facts) + (admin?.complaints ?? [])
            + complaints
        for complaint in complaints { say("WRONG: \(complaint)") }
        if let first = complaints.first {
            say("logs of the nodes: \(try scene.herd.keepLogs())")
            (lastWords ?? whatMembersWaitFor()).forEach { say($0) }
            say("WRONG after \(lastStrike): \(first.prefix { !$0.isNewline })")
        }
        try history.finish()
        try scene.herd.destroy()
        return complaints
    }

    /// Last and short: of a run on another machine often no more than the end is kept.
    private func whatMembersWaitFor() -> [String] {
        scene.herd.nodes.flatMap { node in
            let own = (try? node.view())?.member(node.name)
            let events = node.log().split(whereSeparator: \.isNewline).filter { $0.contains(" event=") }
            return ["\(node.name): " + (own.map { "\($0.role), \($0.reason ?? $0.state)" } ?? "no answer")]
                + events.suffix(3).map { "  \($0.prefix(200))" }
        }
    }

    private func begin() throws {
        let herd = scene.herd
        try herd.start()
        try scene.becomeWhole()
        try herd.createDatabase()
        let session = try Session(try herd.primary().entrance, within: .seconds(10))
        for load in loads { try load.prepare(session) }
        try session.run("create table \(SingleWriterWatch.table) (node text not null)")
        try scene.archive?.begin()
        try admin?.begin(session)
        if operations.contains(where: { $0.need == .repository }) { _ = admin?.takeBackup("full") }
        try clients.start(&plan)
        try scene.watch.start()
        try everybodyIsServed(since: 0)
        try becomeWhole()
        firstGauges = try Gauge.ofPrograms(herd)
        let disks = scene.hasDisks ? "" : ", none of disks: no loop devices here"
        let kinds = "\(strikes.count) kinds of strikes\(disks)"
        let more = admin == nil ? "" : "; \(operations.count) operations"
        say("\(herd.nodes.count) nodes; \(kinds)\(more); history in \(history.path)")
    }

    private func stop() {
        clients.stop()
        scene.watch.stop()
    }

    /// One strike, often a second one while it lasts or while the herd recovers; then everything is mended
    /// and must come right.
    private func round() throws {
        let start = history.now
        let first = try strike()
        switch Int.random(in: 0..<10, using: &plan) {
        case 0..<6:
            pause(first.least + plan.duration(upTo: .seconds(6)))
            if first.isBorne { try writesGoOn(while: first.name) }
        case 6..<9:
            // In the middle of what the first one has caused.
            pause(plan.duration(upTo: .seconds(4)))
            strikeAgain()
            pause(plan.duration(upTo: .seconds(8)))
        default:
            pause(first.least)
            try mend()
            pause(plan.duration(upTo: .seconds(3)))
            strikeAgain()
            pause(plan.duration(upTo: .seconds(4)))
        }
        try comeRight(since: start)
    }

    /// A round of strikes, or one of operations. After either the cluster must be green again by itself.
    private func round(with admin: Operator) throws {
        rounds += 1
        defer { tellFindings() }
        if operations.isEmpty || (!strikes.isEmpty && plan.chance(0.3)) {
            try round()
        } else {
            try operate(admin)
        }
        guard admin.auditor.awaitRecovery() else { throw LabError("the cluster has not become green") }
    }

    /// One operation, at times a second one, an audit, and then often a promised loss or a strike.
    private func operate(_ admin: Operator) throws {
        let (start, herd) = (history.now, scene.herd)
        // A round takes some fifteen seconds, so what is final waits for the second half of the run.
        let isLate = !options.only.isEmpty || Double(rounds) > 2 * options.minutes
        guard let first = operations.filter({ isLate || !$0.isFinal }).randomElement(using: &plan) else {
            throw LabError("no operations")
        }
        let second = operations.filter(\.mayFollow).randomElement(using: &plan)
        lastStrike = first.name
        try admin.perform(first, seed: plan.next())
        if plan.chance(0.25), !first.standsAlone, let second {
            admin.auditor.look(on: admin.desk)
            lastStrike += " and \(second.name)"
            try admin.perform(second, seed: plan.next())
        }
        admin.auditor.audit(
            beginningOn: admin.desk, isHurried: plan.chance(0.5), awaitsGreen: plan.chance(0.7))
        switch Int.random(in: 0..<10, using: &plan) {
        case 0..<6:
            scene.beginStrike(seed: plan.next())
            try admin.auditor.inflictLoss(of: scene.victim(), asking: admin.draw(herd.nodes))
        case 6..<9 where !strikes.isEmpty && !first.standsAlone:
            strikeAgain()
            pause(plan.duration(upTo: .seconds(8)))
        default: break
        }
        try comeRight(since: start)
    }

    /// At once, because the run goes on after them.
    private func tellFindings() {
        let found = HealthJudge.complaints(history.facts)
        for finding in found.dropFirst(told) { say("           FOUND after \(lastStrike): \(finding)") }
        told = found.count
    }

    private func comeRight(since start: Int) throws {
        try mend()
        try admin?.runErrands()
        let mended = history.now
        try writesGoOn(while: "nothing is broken any more")
        let writable = Duration.microseconds(history.now - mended)
        try everybodyIsServed(since: mended)
        try becomeWhole()
        let whole = Duration.microseconds(history.now - mended)
        say(
            "           no writes for \(history.longestGap(since: start).forPeople) at most;"
                + " mended, and writable after \(writable.forPeople), whole after \(whole.forPeople)")
    }

    private func mend() throws {
        history.note(Mark(mark: Mark.mend, at: history.now, nodes: []))
        try scene.mend()
    }

    private func becomeWhole() throws {
        let view = try scene.becomeWhole()
        let names = scene.herd.nodes.map(\.name)
        let nodes = names.filter { $0 == view.primary } + names.filter { $0 != view.primary }
        history.note(Mark(mark: Mark.whole, at: history.now, nodes: nodes, what: "seed \(options.seed)"))
    }

    private func strike() throws -> Strike {
        guard let strike = strikes.randomElement(using: &plan) else { throw LabError("no strikes") }
        let at = history.now
        scene.beginStrike(seed: plan.next())
        lastStrike = strike.name
        defer { _ = admin?.unannounced(strike.name) }
        do {
            let text = try strike.act(scene)
            if strike.killsPostmaster, let victim = scene.drawn.first {
                kills.append(PostmasterKill(node: victim.name, began: at, ended: history.now))
            }
            if text.contains("refused") { refusals += 1 }
            history.note(Mark(mark: strike.name, at: at, nodes: scene.drawn.map(\.name), what: text))
            say("\(Duration.microseconds(at).forPeople)  \(strike.name): \(text)")
            return strike
        } catch {
            throw LabError("\(strike.name): \(error)")
        }
    }

    /// What is broken already can't always be broken again.
    private func strikeAgain() {
        do { _ = try strike() } catch { say("           not possible now: \(error)") }
    }

    private func writesGoOn(while what: String) throws {
        let since = history.now
        try scene.herd.until("writes go on while \(what)", within: Scene.limit) {
            history.isWritten(since: since)
        }
    }

    private func everybodyIsServed(since moment: Int) throws {
        var waiting = clients.names
        try scene.herd.until("every client is served again", within: Scene.limit) {
            waiting = clients.names.subtracting(history.served(since: moment))
            return waiting.isEmpty
        }
    }

    // MARK: the end

    private func judge() throws {
        let herd = scene.herd
        let survivors = Rollback.survivors(of: history.deeds, after: admin?.rollbacks ?? [])
        let (judged, excused) = DirtyReads.excuse(survivors, after: kills)
        say("\(excused) dirty reads were excused, after \(kills.count) strikes that killed a postmaster")
        let deeds = Dictionary(grouping: judged) { $0.client.prefix { $0 != "-" } }
        for load in loads {
            let own = deeds[Substring(load.name)] ?? []
            var found: [String]?
            try herd.until("the \(load.name) can be read", within: Scene.limit) {
                found = try? load.judge(own, Session(herd.primary().entrance, within: .seconds(10)))
                return found != nil
            }
            complaints += found ?? []
            try compareCopies(load)
            let done = own.count { $0.outcome == .done }
            let unknown = own.count { $0.outcome == .unknown }
            say("\(load.name): \(done) done, \(own.count - done - unknown) refused, \(unknown) unknown")
        }
        complaints +=
            try scene.archive?.judgeRestore { session in
                try loads.flatMap { try $0.judge(deeds[Substring($0.name)] ?? [], session) }
            } ?? []
        try admin?.judgeRestores()
        if scene.watch.reigns.isEmpty { complaints.append("the watch for two writers has never written") }
        let growth = Growth(from: firstGauges, to: try Gauge.ofPrograms(herd))
        growth.lines.forEach { say($0) }
        complaints += growth.complaints
        if admin != nil { say(HealthJudge.summary(history.facts)) }
        let view = try herd.primary().view()
        say("term \(view.term), timeline \(view.timeline ?? 0); \(refusals) orders were refused")
        try admin?.restoreWholeCluster()
    }

    /// Each member holds what the primary holds.
    private func compareCopies(_ load: any Load) throws {
        func told(_ node: HerdNode) -> String? {
            (try? Session(node.database, within: .seconds(10)))
                .flatMap { try? $0.value(load.fingerprint, within: .seconds(60)) }
        }
        for node in scene.herd.nodes {
            try scene.herd.until("\(node.name) holds the same \(load.name)", within: Scene.limit) {
                guard let own = told(node) else { return false }
                return try told(scene.herd.primary()) == own
            }
        }
    }
}
