public import Consensus

/// The result of one check on one member, which is one line in the output of `matriarch checks`. The same
/// coding keys are used in that command's JSON output and in messages between agents.
public struct MemberCheck: Hashable, Codable, Sendable {
    public var node: String
    /// The group that the check belongs to: a raw value of `HealthChecks.Name` (`pg`, `vm`, `role`), or
    /// `readiness`.
    public var group: String
    public var name: String
    public var isPassing: Bool
    /// False if the check has no reliable result, so that it counts as neither passing nor failing. It is nil
    /// for all other checks.
    public var isProven: Bool?
    /// A description of what the check found, or of why it fails.
    public var text: String
    public var remedy: String?
    /// The time since the check ran, in milliseconds.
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
    /// Returns the latest results of all health checks and readiness checks of this member.
    public func checkList(at now: Instant) -> [MemberCheck] {
        let checks = checks
        func listed(_ lines: [CheckLine], as group: HealthChecks.Name, since: Instant?) -> [MemberCheck] {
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
        unproven += (readiness.found ?? []).filter(isSharedServiceOutage).map {
            (
                $0.check,
                "the cause may be outside this member, because no other member is known to pass this "
                    + "check either: \($0.reason)"
            )
        }
        if let failure = alarms.outside.first(where: { $0.problem.isOf(.hookFails) })?.problem {
            passed.removeAll { $0.0 == ReadinessCheck.hook.rawValue }
            unproven.append((ReadinessCheck.hook.rawValue, failure.cause))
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
    /// Returns the reasons why `member` is not ready, as the status shows them.
    ///
    /// Besides the failed readiness checks, two more things count as a fault: the member is not doing the
    /// work of its role, or its readiness checks have not run recently.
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
    /// Creates the fault for a member that is not doing the work of its role, such as a standby that is not
    /// streaming. Returns nil if the member is started and is doing that work.
    init?(idle member: String, state: MemberState, role: MemberRole, isServing: Bool, reason: String?) {
        if state == .started, isServing { return nil }
        let duty = role == .replica ? "streaming" : "serving"
        let what = state != .started ? "in state \(state.rawValue)" : "not \(duty)"
        let detail = reason.map { ": \($0)" } ?? ""
        self.init(.role, "\(member) is \(what)\(detail)", remedy: "`matriarch explain \(member)`")
    }
}
