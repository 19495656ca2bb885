extension Problem {
    /// The cluster raises it once, whichever member leads. Each member raises its other problems itself.
    var isShared: Bool { member == nil || isOf(.memberLost) || isOf(.memberStopped) }

    fileprivate var rank: Int {
        knownKind.flatMap(ProblemKind.allCases.firstIndex) ?? ProblemKind.allCases.count
    }

    func explains(_ other: Problem) -> Bool {
        guard let effect = other.knownKind, kind != other.kind, knownKind?.effects.contains(effect) == true
        else { return false }
        if other.part == Checks.Name.vm.rawValue, effect == .checkFails { return false }
        if isOf(.notReady), !Self.disabling.contains(where: { $0.rawValue == part }) { return false }
        if effect == .notReady, !Self.disabling.contains(where: { $0.rawValue == other.part }) {
            return false
        }
        if isOf(.backupFails) { return part == other.part }
        guard let member, !isOf(.noQuorum) else { return true }
        return member == other.member || other.absentees?.contains(member) == true
    }

    /// Directly, or through one of its consequences.
    func accounts(for other: Problem) -> Bool {
        explains(other) || consequences.contains { $0.explains(other) }
    }

    /// The checks that fail when Postgres can't do its present work. The others look ahead.
    private static let disabling: [ReadinessCheck] = [.login, .tls, .rules, .space, .replication, .replay]
}

extension [Problem] {
    /// Each problem under its first cause, the worst first. A cause is as severe as its consequences.
    func folded() -> [Problem] {
        var roots: [Problem] = []
        for (_, problem) in map({ ($0.rank, $0) }).sorted(by: { $0.0 < $1.0 }) {
            guard let cause = roots.firstIndex(where: { $0.accounts(for: problem) }) else {
                roots.append(problem)
                continue
            }
            // These would only repeat the cause.
            if problem.isOf(.memberState) || problem.isOf(.checkFails) { continue }
            roots[cause].consequences.append(problem)
            roots[cause].severity = Swift.max(roots[cause].severity, problem.severity)
        }
        return roots.sorted { $0.severity > $1.severity }
    }

    /// Causes and consequences alike.
    public var unfolded: [Problem] { flatMap { [$0] + $0.consequences } }
}
