import Consensus

/// Detects members that differ from the primary in data checksums, WAL segment size, CPU architecture or
/// collations. Such differences raise alarms, block major upgrades, and affect the choice of a switchover
/// target (docs/internals/differences.md).
extension Node {
    /// How long a standby must differ from the primary before an alarm is raised. PostgreSQL 19 can turn data
    /// checksums on or off while it runs, and a standby replays that change slightly later.
    private static let differenceDelay = Duration.seconds(10)

    private func properties(of member: MemberID) -> DataProperties? {
        member == me ? postgres.report?.properties : peers.report(of: member)?.report.properties
    }

    /// Returns the properties in which `member` differs from `other`. The result is empty while the
    /// properties of either member are unknown.
    func differences(of member: MemberID, from other: MemberID) -> [DataProperties.Difference] {
        guard let own = properties(of: member), let theirs = properties(of: other) else { return [] }
        return own.differences(from: theirs)
    }

    /// The current primary, and the properties in which this standby differs from that primary. It is nil if
    /// there is no difference, or if this member is not a standby.
    private var ownDifferences: (primary: MemberID, all: [DataProperties.Difference])? {
        guard postgres.state == .standby, let primary = view.primary?.member, primary != me else {
            return nil
        }
        let all = differences(of: me, from: primary)
        return all.isEmpty ? nil : (primary, all)
    }

    /// The alarm that this standby's `data_checksums` or `wal_segment_size` differs from the primary's, so
    /// that their files can't be combined. It is nil if neither differs.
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

    /// The readiness fault of a standby whose CPU architecture differs from the primary's, or nil if it does
    /// not differ. The architecture matters because the layout of some indexes, such as those of pg_trgm,
    /// depends on it.
    var architectureFault: ReadinessFault? {
        guard let (primary, all) = ownDifferences,
            let difference = all.first(where: { $0.property == .architecture })
        else { return nil }
        return ReadinessFault(
            .architecture, difference.text(on: me.name, and: "the primary \(primary)"),
            remedy: "replace \(me) with a machine that has the same CPU architecture as the primary")
    }

    /// Returns the readiness fault because of which `member` would read the cluster's indexes incorrectly:
    /// different collations or a different CPU architecture. Returns nil if no such fault is known.
    func misreading(of member: MemberID) -> ReadinessFault? {
        (member == me ? readiness.verdict : peers.report(of: member)?.report.notReady)?.first(
            where: \.misreadsData)
    }

    /// Returns whether the collations on `member` still need to be verified, because the last collation check
    /// failed or the libraries have changed since it passed. See `PostgresReport.areCollationsUnchecked`.
    func areCollationsUnchecked(on member: MemberID) -> Bool {
        member == me
            ? postgres.report?.areCollationsUnchecked == true
            : peers.report(of: member)?.report.areCollationsUnchecked == true
    }

    func mayMisreadData(_ member: MemberID) -> Bool {
        misreading(of: member) != nil || areCollationsUnchecked(on: member)
    }

    /// The tasks that the readiness checks have found for the operator, such as rebuilding indexes or
    /// updating extensions, expressed as problems.
    var remainingWorkProblems: [Problem] {
        readiness.remainingWork.compactMap { work in
            switch work.kind {
            case .reindex where postgres.state == .primary:
                .alarm(.reindexNeeded, of: me.name, "\(me): \(work.cause)", remedy: work.remedy)
            case .extensionUpdates where postgres.state == .primary, .upgradeWarnings:
                Problem(
                    .warning, .upgradeWork, of: me.name, part: work.kind.rawValue, "\(me): \(work.cause)",
                    remedy: work.remedy)
            // Only the primary reports indexes to rebuild and extensions to update. If this member was the
            // primary before, its successor reports them.
            case .reindex, .extensionUpdates: nil
            }
        }
    }
}

extension ReadinessFault {
    /// Whether this fault means that queries on the member may miss rows, and that the member may corrupt
    /// indexes if it becomes the primary.
    var misreadsData: Bool { isOf(.collations) || isOf(.architecture) }
}
