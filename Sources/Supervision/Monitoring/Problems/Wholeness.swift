/// Selects the problems that make `matriarch status --check` fail.
extension StatusReport {
    /// Returns the reasons why the cluster does not accept writes or is not fully healthy. A problem that
    /// follows from another problem is replaced by that root cause, and each root cause is returned only
    /// once.
    ///
    /// - Parameters:
    ///   - name: The only member to check, or nil to check all members. Whether the cluster accepts writes is
    ///     checked in both cases.
    ///   - checks: Check results that were fetched from the members directly. If given, they replace the
    ///     older readiness results in this status report.
    public func shortcomings(of name: String? = nil, checks: [MemberCheck]? = nil) -> [Problem] {
        let judged = members.filter { name == nil ? $0.reachable || $0.role != .proxy : $0.name == name }
        let list = problemList
        var causes: [Problem] = []
        for lack in outageProblems + judged.flatMap({ shortcomings(of: $0, checks) }) {
            let root = list.first { $0.key != lack.key && $0.accounts(for: lack) }
            let cause = root ?? lack
            if !causes.contains(where: { $0.key == cause.key }) { causes.append(cause) }
        }
        return causes
    }

    private func shortcomings(of member: MemberStatus, _ checks: [MemberCheck]?) -> [Problem] {
        guard member.reachable else { return [absence(of: member)] }
        let idleness = ReadinessFault(
            idle: member.name, state: member.state, role: member.role, isServing: member.serving,
            reason: member.reason)
        if let idleness {
            return [
                Problem(.warning, .memberState, of: member.name, idleness.reason, remedy: idleness.remedy)
            ]
        }
        return Problem.of(each: checks?.faults(of: member.name) ?? member.notReady, on: member.name)
            + problems(about: member.name).filter { $0.isOf(.reindexNeeded) || $0.isOf(.memberDiffers) }
    }
}

extension [MemberCheck] {
    /// Returns the readiness checks that fail on `member`, converted to `ReadinessFault` values.
    public func faults(of member: String) -> [ReadinessFault] {
        filter { $0.node == member && $0.group == MemberCheck.readiness && $0.isFailing }.map { check in
            var fault = ReadinessFault(.agent, check.text, remedy: check.remedy ?? "")
            fault.check = check.name
            return fault
        }
    }
}
