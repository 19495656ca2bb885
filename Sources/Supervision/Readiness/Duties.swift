import Consensus

/// What a member would have to do as primary, besides serving clients and standbys.
public struct PrimaryDuties: Hashable, Sendable {
    public var repositories: [RepositoryRank: BackupRepository] = [:]
    /// How many slots it would keep, for members and for logical consumers.
    public var slotCount = 0
    /// The output plugins of the logical slots, sorted.
    public var plugins: [String] = []
    public var hook: String?
    /// The shared services that other members fail to reach. A change makes this member try again.
    var doubts: [String] = []
}

extension ReadinessFault {
    /// A repository or a publisher may be down for all members.
    var isOfSharedService: Bool { ReadinessCheck.ofSharedServices.contains(where: isOf) }
}

extension ReadinessCheck {
    static let ofSharedServices: [ReadinessCheck] = [.archive, .secondArchive, .subscriptions]
}

extension ReadinessReport {
    /// See `MemberReport.sharedServices`.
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
        for rank in [RepositoryRank.first, .second] {
            duties.repositories[rank] = document.backups(rank)?.policy.repository
        }
        for heard in peers.reports where heard.member != me && isReachable(heard.member) {
            duties.doubts += ReadinessCheck.ofSharedServices.map(\.rawValue).filter {
                heard.report.sharedServices?[$0] == false
            }
        }
        return duties
    }

    /// A service that no member reaches says nothing against this one.
    func isEverybodys(_ fault: ReadinessFault) -> Bool {
        fault.isOfSharedService
            && !peers.reports.contains { heard in
                heard.member != me && isReachable(heard.member)
                    && heard.report.sharedServices?[fault.check] == true
            }
    }
}
