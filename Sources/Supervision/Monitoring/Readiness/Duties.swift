import Consensus

/// The tasks that a member would have to perform as the primary, apart from serving clients and standbys. The
/// readiness checks test in advance whether the member can perform them.
public struct PrimaryDuties: Hashable, Sendable {
    public var repositories: [RepositoryOrdinal: BackupRepository] = [:]
    /// The number of replication slots that the member would need as the primary, for the other members and
    /// for logical replication consumers.
    public var slotCount = 0
    /// The names of the output plugins that the logical replication slots use, in sorted order.
    public var plugins: [String] = []
    public var hook: String?
    /// The names of the checks of external services, such as a backup repository, that currently fail on
    /// other members. A change to this list makes this member run its own checks again.
    var doubts: [String] = []
}

extension ReadinessFault {
    /// Whether this fault concerns an external service that all members use, namely a backup repository or a
    /// logical replication publisher. Such a service may be down for all members at once.
    var isOfSharedService: Bool { ReadinessCheck.ofSharedServices.contains(where: isOf) }
}

extension ReadinessCheck {
    static let ofSharedServices: [ReadinessCheck] = [.archive, .secondArchive, .subscriptions]
}

extension ReadinessReport {
    /// Whether this member can reach each external service that all members use, keyed by the name of the
    /// check. It is nil if no such service was checked. The value is sent to the other members as
    /// `MemberReport.sharedServices`.
    var sharedServices: [String: Bool]? {
        let results = ReadinessCheck.ofSharedServices.compactMap { check -> (String, Bool)? in
            if faults.contains(where: { $0.isOf(check) }) { return (check.rawValue, false) }
            let isTried = passed.contains { $0.check == check } || unproven.contains { $0.check == check }
            return isTried ? (check.rawValue, true) : nil
        }
        return results.isEmpty ? nil : Dictionary(results) { $1 }
    }
}

extension Node {
    func duties(_ document: ClusterDocument) -> PrimaryDuties {
        let logical = (isOpen ? slots.own?.logical : slots.heard?.report.logical) ?? []
        var duties = PrimaryDuties(
            slotCount: view.slots.count + logical.count, plugins: Set(logical.map(\.plugin)).sorted(),
            hook: settings.hook)
        for rank in [RepositoryOrdinal.first, .second] {
            duties.repositories[rank] = document.backups(rank)?.policy.repository
        }
        for heard in peers.reports where heard.member != me && isReachable(heard.member) {
            duties.doubts += ReadinessCheck.ofSharedServices.map(\.rawValue).filter {
                heard.report.sharedServices?[$0] == false
            }
        }
        return duties
    }

    /// Returns whether `fault` concerns an external service that no other member can reach either. Such a
    /// fault does not make this member unready, because the service itself is probably down.
    func isSharedServiceOutage(_ fault: ReadinessFault) -> Bool {
        fault.isOfSharedService
            && !peers.reports.contains { heard in
                heard.member != me && isReachable(heard.member)
                    && heard.report.sharedServices?[fault.check] == true
            }
    }
}
