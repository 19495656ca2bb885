import Consensus
import TestSupport

@testable import Supervision

/// A Postgres that takes the agents' orders: a real one, or the simulator's model of it.
protocol Server: AnyObject {
    var member: Member { get }
    var report: PostgresReport { get }
    func carryOut(_ order: PostgresOperation) -> PostgresOutcome.Result
    func arm() throws
    /// Every process is ended, as the guard does it.
    func kill() throws
    /// A client begins to write a number.
    func write(_ number: Int) throws
    /// What that client has heard; nil while it can't be said.
    func fate(of number: Int) throws -> Fate?
    /// Somebody cancels what waits for standbys.
    func cancelWaiting() throws
    /// The numbers that can be read here, sorted.
    func numbers() throws -> [Int]
}

enum Fate: String {
    case told, waits
    /// The connection ended without a message.
    case unknown
}

/// Where the servers are, and how time passes there.
protocol Stage {
    func server(_ name: String) throws -> any Server
    func wait(for what: String, until condition: () throws -> Bool) throws
}

/// The vocabulary of `Scripts/*.txt`, the same for both:
///
/// - `found a b c`: a is made and is primary, the others clone and follow it
/// - `rule a 1 b,c`, `rule a none`: whom commits wait for; `write a 1`; `fate a 1`: what that client hears in
///   the end; `cancel a`
/// - `freeze b`, `follow b a`, `promote b to=3 [unarmed]`, `checkpoint b`, `rewind a b`
/// - `stop a`, `kill a`, `start a standby`, `start a primary`
/// - `look b`, `compare a b`: what it is, what can be read there; which has more WAL
final class Play {
    private let stage: any Stage
    private var members: [String] = []
    private(set) var servers: [String: any Server] = [:]
    private var rules: [String: ManagedConfiguration.SynchronousStandbys] = [:]
    private var ends: [String: WALPosition] = [:]
    private var timeline: Timeline = 1
    /// Where each timeline left the one before it.
    private(set) var opened: [Timeline: LSN] = [:]

    /// What is on its way to the standbys waits for a moment, too, and longer on a busy machine.
    private static let looksAtAWait = 100

    private static let credentials = Credentials(
        operatorRole: "postgres", operatorPassword: "op", adminRole: "matriarch_admin",
        replicationRole: "repluser", replicationPassword: "re")

    init(_ stage: any Stage) { self.stage = stage }

    func perform(_ command: ScriptCommand) throws -> String {
        guard let name = command.bare.first else { throw command.unknown() }
        if command.name == "found" { return try found(command.bare) }
        guard let server = servers[name] else { throw command.unknown() }
        let others = command.bare.dropFirst()
        switch command.name {
        case "rule": return try reconcileRule(Array(others), to: server)
        case "write":
            let number = Int(others.first ?? "") ?? 0
            try server.write(number)
            // Where nobody is to be waited for, a session may still go by the rule of before.
            let isFree = rules[name] == ManagedConfiguration.SynchronousStandbys.none
            return try fate(of: number, at: server) { $0 != .waits || !isFree }
        case "fate": return try fate(of: Int(others.first ?? "") ?? 0, at: server) { $0 != .waits }
        case "cancel": try server.cancelWaiting()
        case "kill": try server.kill()
        case "freeze", "stop":
            let result = server.carryOut(command.name == "stop" ? .stop(bound: .seconds(30)) : .freeze)
            // A standby that is stopped does not tell it any more.
            ends[name] = server.report.finalWALPosition ?? ends[name]
            return word(result)
        case "checkpoint": return word(server.carryOut(.checkpoint()))
        case "start": return try start(server, asPrimary: command.has("primary"))
        case "follow": return try follow(server, try source(of: command))
        case "promote":
            return try promote(server, to: try command.number("to"), isArmed: !command.has("unarmed"))
        case "rewind": return word(server.carryOut(.rewind(try rewindPlan(server, try source(of: command)))))
        case "look": return try look(server)
        case "compare": return compare(name, others.first ?? "")
        default: throw command.unknown()
        }
        return ""
    }

    private func source(of command: ScriptCommand) throws -> any Server {
        guard let server = command.bare.dropFirst().first.flatMap({ servers[$0] }) else {
            throw command.unknown()
        }
        return server
    }

    private func word(_ result: PostgresOutcome.Result) -> String {
        switch result {
        case .done: "done"
        case .failed: "failed"
        case .impossible: "impossible"
        case .secured: "secured"
        case .promoted(let fork): "promoted to timeline \(fork.child)"
        }
    }

    // MARK: the beginning

    private func found(_ names: [String]) throws -> String {
        members = names
        for name in names { servers[name] = try stage.server(name) }
        guard let first = servers[names[0]] else { return "" }
        var results = [first.carryOut(.initialize(attempt: 1, Self.credentials))]
        try first.arm()
        results.append(first.carryOut(.startPrimary(configuration(of: first, asPrimary: true))))
        results.append(first.carryOut(.configure(configuration(of: first, asPrimary: true))))
        for name in names.dropFirst() {
            guard let server = servers[name], let system = first.report.systemIdentifier else { continue }
            let own = configuration(of: server, asPrimary: false)
            let plan = ClonePlan(
                member: server.member.id, source: upstream(of: server, first, isValid: false),
                systemIdentifier: system, configuration: own)
            results += [server.carryOut(.clone(plan)), server.carryOut(.startStandby(own))]
            _ = try follow(server, first)
        }
        return results.filter { $0.failure != nil }.map { "\($0)" }.joined(separator: "\n")
    }

    func configuration(of server: any Server, asPrimary: Bool) -> ManagedConfiguration {
        let all = members.compactMap { servers[$0]?.member }
        return ManagedConfiguration(
            synchronousStandbys: asPrimary ? rules[server.member.id.name] ?? .none : .placeholder,
            memberAddresses: Set(all.map(\.address)).sorted(),
            slots: all.filter { $0.id != server.member.id }.map(\.slotName).sorted(),
            credentials: Self.credentials, lease: .seconds(5), isPrimary: asPrimary, timeline: timeline)
    }

    func upstream(of server: any Server, _ source: any Server, isValid: Bool = true) -> Upstream {
        Upstream(
            member: source.member.id, address: source.member.address, port: source.member.postgresPort,
            applicationName: isValid ? server.member.copyName : server.member.joiningApplicationName,
            slot: server.member.slotName, role: Self.credentials.replicationRole,
            password: Self.credentials.replicationPassword, timeline: timeline)
    }

    // MARK: orders

    private func reconcileRule(_ words: [String], to server: any Server) throws -> String {
        let names = words.dropFirst().first?.split(separator: ",").compactMap {
            servers[String($0)]?.member.copyName
        }
        rules[server.member.id.name] =
            Int(words.first ?? "").map { .any($0, (names ?? []).sorted()) }
            ?? ManagedConfiguration.SynchronousStandbys.none
        // What a busy machine fails at is asked for again, as the agent does.
        var result = PostgresOutcome.Result.done
        try stage.wait(for: "the rule is in force") {
            result = server.carryOut(.configure(configuration(of: server, asPrimary: true)))
            if case .secured = result { return true }
            return false
        }
        return word(result)
    }

    private func start(_ server: any Server, asPrimary: Bool) throws -> String {
        let configuration = configuration(of: server, asPrimary: asPrimary)
        if asPrimary {
            try server.arm()
            let result = server.carryOut(.startPrimary(configuration))
            // The order does not wait for a recovery that takes long.
            try stage.wait(for: "it has recovered") { server.report.state != .starting }
            return word(result)
        }
        let result = server.carryOut(.startStandby(configuration))
        try stage.wait(for: "its log is replayed") { server.report.finalWALPosition != nil }
        ends[server.member.id.name] = server.report.finalWALPosition
        return word(result)
    }

    private func follow(_ server: any Server, _ source: any Server) throws -> String {
        let result = server.carryOut(.follow(upstream(of: server, source)))
        try stage.wait(for: "\(server.member.id) streams") { server.report.streaming }
        return word(result)
    }

    private func promote(_ server: any Server, to wanted: Timeline, isArmed: Bool) throws -> String {
        if isArmed { try server.arm() }
        let skipped = wanted > timeline + 1 ? Array(timeline + 1..<wanted) : []
        let result = server.carryOut(.promote(PromotionPlan(timeline: wanted, skip: skipped)))
        if case .promoted(let fork) = result {
            timeline = fork.child
            opened[fork.child] = fork.lsn
        }
        return word(result)
    }

    private func rewindPlan(_ server: any Server, _ source: any Server) throws -> RewindPlan {
        guard let end = ends[server.member.id.name], let fork = opened[timeline],
            let system = source.report.systemIdentifier
        else { throw ScriptError(place: "rewind", problem: "nobody knows where its log ends") }
        return RewindPlan(
            member: server.member.id, source: upstream(of: server, source, isValid: false), siblings: [],
            systemIdentifier: system,
            divergence: WALDivergence(fork: WALPosition(timeline: end.timeline, lsn: fork), end: end))
    }

    // MARK: questions

    private func fate(of number: Int, at server: any Server, if isWanted: (Fate) -> Bool) throws -> String {
        var (fate, looks) = (Fate?.none, 0)
        try stage.wait(for: "something is known of \(number)") {
            fate = try server.fate(of: number)
            looks = fate == .waits ? looks + 1 : 0
            return fate.map { isWanted($0) && ($0 != .waits || looks == Self.looksAtAWait) } ?? false
        }
        return fate?.rawValue ?? ""
    }

    private func look(_ server: any Server) throws -> String {
        var report = server.report
        if report.streaming, let source = servers.values.first(where: { $0.report.state == .primary }) {
            try stage.wait(for: "\(server.member.id) has what \(source.member.id) has") {
                report = server.report
                return report.replayed == source.report.position?.lsn
            }
        }
        let state = "\(report.state.rawValue) on timeline \(report.position?.timeline ?? 0)"
        guard report.state == .primary || report.state == .standby else { return state }
        let part = report.streaming ? ", streams" : report.finalWALPosition != nil ? ", settled" : ""
        let numbers = try server.numbers().map(String.init).joined(separator: " ")
        return "\(state)\(part), has \(numbers.isEmpty ? "nothing" : numbers)"
    }

    /// By where they were found to end when they were stopped, frozen or started last.
    private func compare(_ one: String, _ other: String) -> String {
        guard let first = ends[one], let second = ends[other] else { return "not known" }
        if first.lsn == second.lsn { return "they end at the same place" }
        return "\(first.lsn > second.lsn ? one : other) has more"
    }
}
