internal import Consensus
internal import Lab

/// Breaks a real cluster again and again while clients work, and judges what they were told.
public final class Nemesis {
    public struct Options: Sendable {
        public var minutes = 10.0
        public var seed = UInt64.random(in: 1...9999)
        public var nodes = 3
        /// Only faults and operations of these names; all when empty.
        public var only: Set<String> = []
        /// Only loads of these names; all when empty.
        public var loads: Set<String> = []
        /// Whether the cluster has backups, and is restored in the end.
        public var archives = false
        /// Whether an operator works between the faults, and what the cluster says of its health is judged.
        public var hasOperator = false
        public var keepsSessions = false
        /// See `AlarmDrill`.
        public var judgesAlarms = false
        /// Where the history goes.
        public var history = ""

        public init() {}
    }

    public static var faultNames: [String] { Fault.all.map(\.name) }
    public static var drillNames: [String] { AlarmDrill.faults.map(\.name) }
    public static var operationNames: [String] { Operation.all.map(\.name) }
    public static var loadNames: [String] { allLoads().map(\.name) }

    private static func allLoads() -> [any Load] { [InsertLoad(), AccountLoad(), BatchLoad(), ListLoad()] }

    private let options: Options
    private let scene: Scene
    private let history: History
    private let faults: [Fault]
    private let operations: [Operation]
    /// Nil in a run without one.
    private let admin: Operator?
    private let drill: AlarmDrill?
    /// The faults that the drill has yet to try before it repeats one.
    private var untried: [Fault] = []
    private var rounds = 0
    /// How many of `HealthJudge`'s complaints were said when they arose.
    private var told = 0
    /// Draws faults and pauses. A fault has its own generator: how often it draws depends on the cluster.
    private var plan: SeededRandom
    private var refusals = 0
    private var kills: [PostmasterKill] = []
    private var lastFault = "no strike"
    private var complaints: [String] = []
    /// What the members were waiting for when the cluster did not recover.
    private var lastWords: [String]?
    private var firstGauges: [Gauge] = []
    private let loads: [any Load]
    private let clients: Clients

    /// Makes the cluster; what happens is said line by line.
    public init(_ options: Options) throws {
        self.options = options
        let history = try History(at: options.history)
        self.history = history
        plan = SeededRandom(seed: options.seed)
        let operations = options.hasOperator ? try Operation.possible(in: options) : nil
        let scene = try Scene(
            nodes: options.nodes, archives: options.archives, keepsSessions: options.keepsSessions,
            operations: operations)
        (self.scene, self.operations) = (scene, operations ?? [])
        admin = scene.files.map { Operator(scene, $0, history) }
        drill =
            options.judgesAlarms
            ? AlarmDrill(scene: scene, history: history, pager: try Pager(of: scene.cluster)) : nil
        for node in scene.cluster.nodes where options.judgesAlarms { try node.prepareForScarcity() }
        // Only an operator takes a misconfiguration back.
        let drilled = Fault.all.filter { $0.name != "inside-postgres" } + AlarmDrill.faults
        faults = (options.judgesAlarms ? drilled : Fault.all).filter { fault in
            (options.only.isEmpty || options.only.contains(fault.name))
                && fault.leastNodes <= options.nodes && (scene.hasDisks || !fault.needsDisks)
                && (options.archives || !fault.needsArchive)
        }
        if faults.isEmpty, self.operations.isEmpty {
            throw LabError("none of \(options.only.sorted()) can be done here")
        }
        loads = Self.allLoads().filter { options.loads.isEmpty || options.loads.contains($0.name) }
        let readers: [any Load] = loads.compactMap { ($0 as? ListLoad)?.reader }
        clients = Clients(loads + readers, through: scene.cluster.entrances, history)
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
                // What keeps the cluster from coming right may have done worse: it is judged all the same.
                complaints.append("\(error)")
                lastWords = whatMembersWaitFor()
                try scene.repair()
                try admin?.runPendingCommands()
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
        for complaint in complaints { printLine("WRONG: \(complaint)") }
        if let first = complaints.first {
            printLine("logs of the nodes: \(try scene.cluster.keepLogs())")
            (lastWords ?? whatMembersWaitFor()).forEach { printLine($0) }
            printLine("WRONG after \(lastFault): \(first.prefix { !$0.isNewline })")
        }
        try history.finish()
        try scene.cluster.destroy()
        return complaints
    }

    /// Last and short: of a run on another machine often no more than the end is kept.
    private func whatMembersWaitFor() -> [String] {
        scene.cluster.nodes.flatMap { node in
            let own = (try? node.view())?.member(node.name)
            let events = node.log().split(whereSeparator: \.isNewline).filter { $0.contains(" event=") }
            return ["\(node.name): " + (own.map { "\($0.role), \($0.reason ?? $0.state)" } ?? "no answer")]
                + events.suffix(3).map { "  \($0.prefix(200))" }
        }
    }

    private func begin() throws {
        let cluster = scene.cluster
        try cluster.start()
        try scene.becomeWhole()
        try cluster.createDatabase()
        let session = try Session(try cluster.primary().entrance, within: .seconds(10))
        for load in loads { try load.prepare(session) }
        try session.run("create table \(SingleWriterWatch.table) (node text not null)")
        try scene.archive?.begin()
        try admin?.begin(session)
        if operations.contains(where: { $0.need == .repository }) { _ = admin?.takeBackup("full") }
        try clients.start(&plan)
        try scene.watch.start()
        try everybodyIsServed(since: 0)
        try becomeWhole()
        firstGauges = try Gauge.ofPrograms(cluster)
        let disks = scene.hasDisks ? "" : ", none of disks: no loop devices here"
        let kinds = "\(faults.count) kinds of strikes\(disks)"
        let more = admin == nil ? "" : "; \(operations.count) operations"
        printLine("\(cluster.nodes.count) nodes; \(kinds)\(more); history in \(history.path)")
    }

    private func stop() {
        clients.stop()
        scene.watch.stop()
    }

    /// One fault, often a second one while it lasts or while the cluster recovers; then all is repaired
    /// and must come right.
    private func round() throws {
        let start = history.now
        if let drill {
            if untried.isEmpty { untried = faults.shuffled(using: &plan) }
            let found = try drill.round {
                try fault(untried.popLast())
            } repair: {
                try comeRight(since: start)
            }
            for finding in found { printLine("           FOUND \(finding)") }
            return complaints += found
        }
        let first = try fault()
        switch Int.random(in: 0..<10, using: &plan) {
        case 0..<6:
            pause(first.least + plan.duration(upTo: .seconds(6)))
            if first.isBorne { try writesGoOn(while: first.name) }
        case 6..<9:
            // In the middle of what the first one has caused.
            pause(plan.duration(upTo: .seconds(4)))
            inflictAnotherFault()
            pause(plan.duration(upTo: .seconds(8)))
        default:
            pause(first.least)
            try repair()
            pause(plan.duration(upTo: .seconds(3)))
            inflictAnotherFault()
            pause(plan.duration(upTo: .seconds(4)))
        }
        try comeRight(since: start)
    }

    /// A round of faults, or one of operations. After either the cluster must be green again by itself.
    private func round(with admin: Operator) throws {
        rounds += 1
        defer { tellFindings() }
        if operations.isEmpty || (!faults.isEmpty && plan.chance(0.3)) {
            try round()
        } else {
            try operate(admin)
        }
        guard admin.auditor.awaitRecovery() else { throw LabError("the cluster has not become green") }
    }

    /// One operation, at times a second one, an audit, and then often a promised loss or a fault.
    private func operate(_ admin: Operator) throws {
        let (start, cluster) = (history.now, scene.cluster)
        // A round takes some fifteen seconds, so what is final waits for the second half of the run.
        let isLate = !options.only.isEmpty || Double(rounds) > 2 * options.minutes
        guard let first = operations.filter({ isLate || !$0.isFinal }).randomElement(using: &plan) else {
            throw LabError("no operations")
        }
        let second = operations.filter(\.mayFollow).randomElement(using: &plan)
        lastFault = first.name
        try admin.perform(first, seed: plan.next())
        if plan.chance(0.25), !first.standsAlone, let second {
            admin.auditor.look(on: admin.desk)
            lastFault += " and \(second.name)"
            try admin.perform(second, seed: plan.next())
        }
        admin.auditor.audit(
            beginningOn: admin.desk, isHurried: plan.chance(0.5), awaitsGreen: plan.chance(0.7))
        switch Int.random(in: 0..<10, using: &plan) {
        case 0..<6:
            scene.beginFault(seed: plan.next())
            try admin.auditor.inflictLoss(of: scene.victim(), asking: admin.draw(cluster.nodes))
        case 6..<9 where !faults.isEmpty && !first.standsAlone:
            inflictAnotherFault()
            pause(plan.duration(upTo: .seconds(8)))
        default: break
        }
        try comeRight(since: start)
    }

    /// At once, because the run goes on after them.
    private func tellFindings() {
        let found = HealthJudge.complaints(history.facts)
        for finding in found.dropFirst(told) { printLine("           FOUND after \(lastFault): \(finding)") }
        told = found.count
    }

    private func comeRight(since start: Int) throws {
        try repair()
        try admin?.runPendingCommands()
        let repaired = history.now
        try writesGoOn(while: "nothing is broken any more")
        let writable = Duration.microseconds(history.now - repaired)
        try everybodyIsServed(since: repaired)
        try becomeWhole()
        let whole = Duration.microseconds(history.now - repaired)
        printLine(
            "           no writes for \(history.longestGap(since: start).forPeople) at most;"
                + " mended, and writable after \(writable.forPeople), whole after \(whole.forPeople)")
    }

    private func repair() throws {
        history.note(Mark(mark: Mark.repair, at: history.now, nodes: []))
        try scene.repair()
    }

    private func becomeWhole() throws {
        let view = try scene.becomeWhole()
        let names = scene.cluster.nodes.map(\.name)
        let nodes = names.filter { $0 == view.primary } + names.filter { $0 != view.primary }
        history.note(Mark(mark: Mark.whole, at: history.now, nodes: nodes, what: "seed \(options.seed)"))
    }

    private func fault(_ chosen: Fault? = nil) throws -> Fault {
        guard let fault = chosen ?? faults.randomElement(using: &plan) else { throw LabError("no strikes") }
        let at = history.now
        scene.beginFault(seed: plan.next())
        lastFault = fault.name
        defer { _ = admin?.unannounced(fault.name) }
        do {
            let text = try fault.act(scene)
            if fault.killsPostmaster, let victim = scene.drawn.first {
                kills.append(PostmasterKill(node: victim.name, began: at, ended: history.now))
            }
            if text.contains("refused") { refusals += 1 }
            history.note(Mark(mark: fault.name, at: at, nodes: scene.drawn.map(\.name), what: text))
            printLine("\(Duration.microseconds(at).forPeople)  \(fault.name): \(text)")
            return fault
        } catch {
            throw LabError("\(fault.name): \(error)")
        }
    }

    /// What is broken already can't always be broken again.
    private func inflictAnotherFault() {
        do { _ = try fault() } catch { printLine("           not possible now: \(error)") }
    }

    private func writesGoOn(while what: String) throws {
        let since = history.now
        try scene.cluster.until("writes go on while \(what)", within: Scene.limit) {
            history.isWritten(since: since)
        }
    }

    private func everybodyIsServed(since moment: Int) throws {
        var waiting = clients.names
        try scene.cluster.until("every client is served again", within: Scene.limit) {
            waiting = clients.names.subtracting(history.served(since: moment))
            return waiting.isEmpty
        }
    }

    // MARK: the end

    private func judge() throws {
        let cluster = scene.cluster
        let survivors = Rollback.survivors(of: history.clientOperations, after: admin?.rollbacks ?? [])
        let (judged, excused) = DirtyReads.excuse(survivors, after: kills)
        printLine(
            "\(excused) dirty reads were excused, after \(kills.count) strikes that killed a postmaster")
        let clientOperations = Dictionary(grouping: judged) { $0.client.prefix { $0 != "-" } }
        for load in loads {
            let own = clientOperations[Substring(load.name)] ?? []
            var found: [String]?
            try cluster.until("the \(load.name) can be read", within: Scene.limit) {
                found = try? load.judge(own, Session(cluster.primary().entrance, within: .seconds(10)))
                return found != nil
            }
            complaints += found ?? []
            try compareCopies(load)
            let done = own.count { $0.outcome == .done }
            let unknown = own.count { $0.outcome == .unknown }
            printLine("\(load.name): \(done) done, \(own.count - done - unknown) refused, \(unknown) unknown")
        }
        complaints +=
            try scene.archive?.judgeRestore { session in
                try loads.flatMap { try $0.judge(clientOperations[Substring($0.name)] ?? [], session) }
            } ?? []
        try admin?.judgeRestores()
        if scene.watch.reigns.isEmpty { complaints.append("the watch for two writers has never written") }
        let growth = Growth(from: firstGauges, to: try Gauge.ofPrograms(cluster))
        growth.lines.forEach { printLine($0) }
        complaints += growth.complaints
        if admin != nil { printLine(HealthJudge.summary(history.facts)) }
        let view = try cluster.primary().view()
        printLine("term \(view.term), timeline \(view.timeline ?? 0); \(refusals) orders were refused")
        try admin?.restoreWholeCluster()
    }

    /// Each member holds what the primary holds.
    private func compareCopies(_ load: any Load) throws {
        func told(_ node: ClusterNode) -> String? {
            (try? Session(node.database, within: .seconds(10)))
                .flatMap { try? $0.value(load.fingerprint, within: .seconds(60)) }
        }
        for node in scene.cluster.nodes {
            try scene.cluster.until("\(node.name) holds the same \(load.name)", within: Scene.limit) {
                guard let own = told(node) else { return false }
                return try told(scene.cluster.primary()) == own
            }
        }
    }
}
