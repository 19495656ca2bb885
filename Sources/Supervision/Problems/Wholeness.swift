/// What `matriarch status --check` makes of the list of problems.
extension StatusReport {
    /// Why the cluster is not writable and whole. Each cause stands once, in place of what follows from it.
    ///
    /// - Parameters:
    ///   - name: only this member is looked at, beside the cluster's writes.
    ///   - checks: the members' own, which are newer than their lines in the status.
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

    private func shortcomings(of member: Line, _ checks: [MemberCheck]?) -> [Problem] {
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
    /// The readiness checks that fail on that member.
    public func faults(of member: String) -> [ReadinessFault] {
        filter { $0.node == member && $0.group == MemberCheck.readiness && $0.isFailing }.map { check in
            var fault = ReadinessFault(.agent, check.text, remedy: check.remedy ?? "")
            fault.check = check.name
            return fault
        }
    }
}
