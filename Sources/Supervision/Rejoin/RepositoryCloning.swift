import Consensus

/// The backup from which a member is cloned (protocol: Clones from the repository).
public struct CloneBackup: Hashable, Codable, Sendable {
    public var policy: BackupPolicy
    public var label: String
    /// Less data is cloned from the member.
    public var leastBytes: UInt64
}

public struct WALFetchPlan: Hashable, Codable, Sendable {
    /// The repositories, in the order in which they are tried.
    public var policies: [BackupPolicy]
    /// The primary, which has the timeline history.
    public var source: Upstream
    /// Where the local WAL ends.
    public var end: Position
    /// Where the primary's WAL begins.
    public var oldest: LSN
    /// Set while Postgres still replays: the primary's position. Its complete segments are fetched too.
    public var newest: LSN?
}

extension Rule {
    static let fetchWAL = Rule(
        name: "fetch-wal",
        why: "This standby fetches the WAL that it needs from the backup repository, because the "
            + "primary has removed that WAL.",
        applies: { $0.postgres.report?.gate == .closed && $0.wantsArchivedWAL },
        action: { node in
            guard node.postgres.report?.hasReplayedAll == true else { return .wait(node.unsettledReason) }
            guard node.store.data.state == .joining else {
                // Its WAL grows behind a closed gate, so it must not answer a freeze with a position.
                var record = node.store.data
                record.state = .joining
                return .write(record)
            }
            guard node.mayTry(.fetchWAL), let plan = node.walFetchPlan else { return .wait(node.failureText) }
            return .order(.fetchWAL(plan))
        })
}

extension Node {
    /// After so many failures to fetch WAL in a row, the repository is left alone for so long.
    private static let (fetchLimit, repositoryRest) = (3, Duration.seconds(600))
    private static let largeBytes: UInt64 = 1 << 30

    private var fetchFailure: String? {
        guard let failure = jobs.failure(of: .fetchWAL), failure.count >= Node.fetchLimit,
            now - failure.at < Node.repositoryRest
        else { return nil }
        return failure.reason
    }

    var wantsArchivedWAL: Bool {
        missingWAL != nil && settings.usesRepository && view.asStandby?.backup != nil && fetchFailure == nil
    }

    fileprivate var walFetchPlan: WALFetchPlan? {
        guard let source = view.joiningUpstream, let end = walEnd, let oldest = missingWAL
        else {
            return nil
        }
        return WALFetchPlan(policies: repositoriesToRead, source: source, end: end, oldest: oldest)
    }

    /// The soundest comes first.
    var repositoriesToRead: [BackupPolicy] {
        guard settings.usesRepository, let document else { return [] }
        let ranks = document.repositories.sorted { one, _ in one == document.soundestRepository }
        return ranks.compactMap { document.backups($0)?.policy }
    }

    func chooseBackup(for plan: inout ClonePlan) {
        guard settings.usesRepository, let document else { return }
        guard let backups = document.backups(document.soundestRepository), let newest = backups.record?.newest
        else {
            if settings.prefersRepository { plan.whyNoBackup = "the cluster has no backup" }
            return
        }
        let isPreferred = settings.prefersRepository || plan.isSourceDamaged
        let overdue = isPreferred ? nil : backups.record?.overdue
        plan.whyNoBackup = backups.record?.gap ?? backups.record?.damage ?? overdue ?? fetchFailure
        plan.whyNoBackup = backups.record?.breakage ?? plan.whyNoBackup
        guard plan.whyNoBackup == nil else { return }
        let least = isPreferred ? 0 : Node.largeBytes
        plan.backup = CloneBackup(policy: backups.policy, label: newest.label, leastBytes: least)
    }
}
