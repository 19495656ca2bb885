import Consensus

/// What follows when a member's data or machine differs from the primary's (docs/internals/differences.md).
extension Node {
    /// PostgreSQL 19 can switch checksums while it runs, and a standby replays that a little later.
    private static let differenceDelay = Duration.seconds(10)

    func properties(of member: MemberID) -> DataProperties? {
        member == me ? postgres.report?.properties : report(of: member)?.report.properties
    }

    /// Returns nothing while the properties of either member are unknown.
    func differences(of member: MemberID, from other: MemberID) -> [DataProperties.Difference] {
        guard let own = properties(of: member), let theirs = properties(of: other) else { return [] }
        return own.differences(from: theirs)
    }

    /// How this standby differs from the primary. Nil when it does not.
    private var ownDifferences: (primary: MemberID, all: [DataProperties.Difference])? {
        guard postgres.state == .standby, let primary = view.primary?.member, primary != me else {
            return nil
        }
        let all = differences(of: me, from: primary)
        return all.isEmpty ? nil : (primary, all)
    }

    /// The alarm of a standby whose files can't be combined with the primary's.
    var differenceProblem: Problem? {
        guard let (primary, all) = ownDifferences,
            let difference = all.first(where: { $0.property != .architecture })
        else { return nil }
        return .alarm(
            .memberDiffers, of: me.name,
            difference.text(on: me.name, and: "the primary \(primary)")
                + ". While the values differ, pg_rewind can't be used (a full clone is needed), and a major "
                + "upgrade is refused",
            remedy:
                "first choose the value to keep. If the primary does not have that value, switch over to a "
                + "member that does. Then run `matriarch reinit` for each member that still differs, one "
                + "at a time",
            after: Node.differenceDelay)
    }

    /// Some indexes, such as those of pg_trgm, have another layout on another architecture.
    var architectureFault: ReadinessFault? {
        guard let (primary, all) = ownDifferences,
            let difference = all.first(where: { $0.property == .architecture })
        else { return nil }
        return ReadinessFault(
            .architecture, difference.text(on: me.name, and: "the primary \(primary)"),
            remedy: "replace \(me) with a machine that has the same CPU architecture as the primary")
    }

    /// Why a major upgrade must not begin: the standbys would get the primary's catalogs and control file
    /// beside table files of another kind.
    func differenceBeforeUpgrade(_ document: ClusterDocument) -> String? {
        for member in document.members where member.id != me && isReachable(member.id) {
            guard let difference = differences(of: member.id, from: me).first else { continue }
            return difference.text(on: member.id.name, and: "the primary \(me)")
                + ": an upgrade needs the same value on all members; `matriarch status` shows how to fix this"
        }
        return nil
    }

    /// The fault by which the member would read the cluster's indexes wrongly. Nil when none is known.
    func misreading(of member: MemberID) -> ReadinessFault? {
        (member == me ? readiness.verdict : report(of: member)?.report.notReady)?.first(where: \.misreadsData)
    }

    /// See `PostgresReport.areCollationsUnchecked`.
    func areCollationsUnchecked(on member: MemberID) -> Bool {
        member == me
            ? postgres.report?.areCollationsUnchecked == true
            : report(of: member)?.report.areCollationsUnchecked == true
    }

    func mayMisreadData(_ member: MemberID) -> Bool {
        misreading(of: member) != nil || areCollationsUnchecked(on: member)
    }

    /// Chooses the targets of a switchover. Voters come before members that need a vote lent, but any member
    /// that reads the data correctly comes before one that does not.
    func preferringEqualMembers(voters: [MemberID], spares: () -> [MemberID]) -> [MemberID] {
        let equalVoters = voters.filter { misreading(of: $0) == nil }
        guard equalVoters.isEmpty else { return equalVoters }
        let spares = spares()
        return [spares.filter { misreading(of: $0) == nil }, voters].first { !$0.isEmpty } ?? spares
    }

    /// The work that the readiness probe has found for the operator.
    var remainingWorkProblems: [Problem] {
        readiness.remainingWork.compactMap { work in
            switch work.kind {
            case .reindex where postgres.state == .primary:
                .alarm(.reindexNeeded, of: me.name, "\(me): \(work.cause)", remedy: work.remedy)
            case .extensionUpdates where postgres.state == .primary, .upgradeWarnings:
                Problem(
                    .warning, .upgradeWork, of: me.name, part: work.kind.rawValue, "\(me): \(work.cause)",
                    remedy: work.remedy)
            // The next primary reports these.
            case .reindex, .extensionUpdates: nil
            }
        }
    }
}

extension ReadinessFault {
    /// Whether queries on the member may miss rows, and its writes as primary may corrupt indexes.
    var misreadsData: Bool { isOf(.collations) || isOf(.architecture) }
}
