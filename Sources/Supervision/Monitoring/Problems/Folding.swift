/// Groups problems by cause, so that the operator sees each root cause once, with its consequences listed
/// under it.
extension Problem {
    /// Whether this problem's alarm belongs to the whole cluster, and so is raised only once even if the
    /// leader changes. Every other alarm is raised by the affected member itself.
    var isShared: Bool { member == nil || definition?.scope == .absentMember }

    fileprivate var rank: Int {
        knownKind.flatMap(ProblemKind.allCases.firstIndex) ?? ProblemKind.allCases.count
    }

    /// Returns whether this problem can be the direct cause of `other`.
    func explains(_ other: Problem) -> Bool {
        guard let effect = other.knownKind, kind != other.kind, definition?.causes.contains(effect) == true
        else { return false }
        if other.part == HealthChecks.Name.vm.rawValue, effect == .checkFails { return false }
        if isOf(.notReady), !Self.disabling.contains(where: { $0.rawValue == part }) { return false }
        if effect == .notReady, !Self.disabling.contains(where: { $0.rawValue == other.part }) {
            return false
        }
        if isOf(.backupFails) { return part == other.part }
        guard let member, !isOf(.noQuorum) else { return true }
        return member == other.member || other.absentees?.contains(member) == true
    }

    /// Returns whether this problem can be the cause of `other`, either directly or through one of its
    /// consequences.
    func accounts(for other: Problem) -> Bool {
        explains(other) || consequences.contains { $0.explains(other) }
    }

    /// The readiness checks whose failure means that Postgres can't do its current work. The other checks
    /// only predict trouble after a future restart or promotion.
    private static let disabling: [ReadinessCheck] = [.login, .tls, .rules, .space, .replication, .replay]
}

extension [Problem] {
    /// Nests each problem under the first problem that can have caused it, and returns the root causes with
    /// the most severe first. A root cause takes on the severity of its worst consequence if that is higher
    /// than its own.
    func folded() -> [Problem] {
        var roots: [Problem] = []
        for (_, problem) in map({ ($0.rank, $0) }).sorted(by: { $0.0 < $1.0 }) {
            guard let cause = roots.firstIndex(where: { $0.accounts(for: problem) }) else {
                roots.append(problem)
                continue
            }
            // Problems of these two kinds are dropped, because their text would only repeat the cause.
            if problem.isOf(.memberState) || problem.isOf(.checkFails) { continue }
            roots[cause].consequences.append(problem)
            roots[cause].severity = Swift.max(roots[cause].severity, problem.severity)
        }
        return roots.sorted { $0.severity > $1.severity }
    }

    /// A flat list of the root causes and all their consequences.
    public var unfolded: [Problem] { flatMap { [$0] + $0.consequences } }
}
