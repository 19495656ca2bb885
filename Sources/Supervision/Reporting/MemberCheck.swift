public import Consensus

/// One line of `matriarch checks`. The keys are those of its JSON, and of the answer between agents.
public struct MemberCheck: Hashable, Codable, Sendable {
    public var node: String
    /// One of `Checks.Name`, or `readiness`.
    public var group: String
    public var name: String
    public var isPassing: Bool
    /// False for a check that could not be made: it neither passes nor fails.
    public var isProven: Bool?
    /// What was found, or why the check fails.
    public var text: String
    public var remedy: String?
    /// How long ago the check was made.
    public var ageMilliseconds: Int64 = 0

    public static let readiness = "readiness"

    public var isFailing: Bool { !isPassing && isProven != false }

    private enum CodingKeys: String, CodingKey {
        case node
        case group
        case name
        case isPassing = "passing"
        case isProven = "proven"
        case text
        case remedy
        case ageMilliseconds = "age_ms"
    }

    public init(node: String, group: String, name: String, isPassing: Bool, text: String) {
        (self.node, self.group, self.name) = (node, group, name)
        (self.isPassing, self.text) = (isPassing, text)
    }

    public init(node: String, _ fault: ReadinessFault) {
        self.init(node: node, group: Self.readiness, name: fault.check, isPassing: false, text: fault.reason)
        remedy = fault.remedy
    }
}

extension Node {
    /// Every check of this member.
    public func checkList(at now: Instant) -> [MemberCheck] {
        let checks = checks
        func listed(_ lines: [CheckLine], as group: Checks.Name, since: Instant?) -> [MemberCheck] {
            let list = lines.map {
                MemberCheck(
                    node: me.name, group: group.rawValue, name: $0.name, isPassing: $0.isPassing,
                    text: $0.text)
            }
            return aged(list, since: since, at: now)
        }
        return listed(checks.postgres(at: now), as: .pg, since: health.sample?.takenAt)
            + listed(checks.machine(at: now), as: .vm, since: health.sample?.takenAt)
            + listed([checks.role(at: now)], as: .role, since: nil)
            + aged(readinessList, since: readiness.report?.takenAt, at: now)
    }

    private var readinessList: [MemberCheck] {
        var faults = ownReport().readinessFaults(of: me)
        faults += failedSources.map { Node.fault($0, from: me) }.filter { !faults.contains($0) }
        var passed = readiness.report?.passed.map { ($0.check.rawValue, $0.text) } ?? []
        var unproven = readiness.report?.unproven.map { ($0.check.rawValue, $0.text) } ?? []
        if !readiness.isProven(at: now) {
            (unproven, passed) = (
                unproven + passed.map { ($0.0, "the last result of this check is too old") }, []
            )
        }
        unproven += (readiness.found ?? []).filter(isEverybodys).map {
            (
                $0.check,
                "the cause may be outside this member, because no other member is known to pass this "
                    + "check either: \($0.reason)"
            )
        }
        if let why = settings.unproven { unproven.append((ReadinessCheck.settings.rawValue, why)) }
        func listed(_ lines: [(String, String)], isProven: Bool) -> [MemberCheck] {
            lines.filter { line in !faults.contains { $0.check == line.0 } }.map { name, text in
                var check = MemberCheck(
                    node: me.name, group: MemberCheck.readiness, name: name, isPassing: isProven, text: text)
                if !isProven { check.isProven = false }
                return check
            }
        }
        return listed(passed, isProven: true) + listed(unproven, isProven: false)
            + faults.map { MemberCheck(node: me.name, $0) }
    }

    private func aged(_ list: [MemberCheck], since: Instant?, at now: Instant) -> [MemberCheck] {
        list.map { check in
            var check = check
            check.ageMilliseconds = since.map { max(0, (now - $0).milliseconds) } ?? 0
            return check
        }
    }
}

extension MemberReport {
    /// The member's verdict as the status shows it: a member that does not do its work, or whose Postgres has
    /// not been tried, is not ready either.
    func readinessFaults(of member: MemberID) -> [ReadinessFault] {
        var faults = notReady ?? []
        for index in faults.indices { (faults[index].barsClients, faults[index].restartRepairs) = (nil, nil) }
        if let idleness = ReadinessFault(
            idle: member.name, state: state, role: role, isServing: serving, reason: reason)
        {
            faults.append(idleness)
        } else if isProven == false {
            let reason = "the readiness of \(member) has not been checked since Postgres or the agent started"
            faults.append(ReadinessFault(.pending, reason, remedy: "`matriarch checks \(member) --now`"))
        }
        return faults
    }
}

extension ReadinessFault {
    /// Nil for a member that does the work of its role.
    init?(idle member: String, state: MemberState, role: MemberRole, isServing: Bool, reason: String?) {
        if state == .started, isServing { return nil }
        let duty = role == .replica ? "streaming" : "serving"
        let what = state != .started ? "in state \(state.rawValue)" : "not \(duty)"
        let detail = reason.map { ": \($0)" } ?? ""
        self.init(.role, "\(member) is \(what)\(detail)", remedy: "`matriarch explain \(member)`")
    }
}
