import Consensus

/// The backup in the repository from which a member is cloned (docs/internals/rejoin.md: Clones from the
/// repository).
public struct CloneBackup: Hashable, Codable, Sendable {
    public var policy: BackupPolicy
    public var label: String
    /// The minimum size of the source's data, in bytes, for which the backup is used. Smaller data is cloned
    /// directly from the source member.
    public var leastBytes: UInt64
}

/// The parameters of an operation that fetches WAL segments for a standby, from a backup repository or from
/// the primary.
public struct WALFetchPlan: Hashable, Codable, Sendable {
    /// The backup repositories to read, in the order in which they are tried.
    public var policies: [BackupPolicy]
    /// The connection to the primary, which supplies the timeline history.
    public var source: Upstream
    /// The position where the local WAL ends.
    public var end: WALPosition
    /// The LSN of the oldest WAL that the primary still has.
    public var oldest: LSN
    /// The primary's current LSN, up to which the primary's complete segments are fetched too. It is nil
    /// unless the WAL is fetched in advance, while the local Postgres is still replaying.
    public var newest: LSN?
}

extension Rule {
    static let fetchWAL = Rule(
        name: "fetch-wal",
        why: "This standby fetches the WAL that it needs from the backup repository, because the "
            + "primary has removed that WAL.",
        applies: { $0.postgres.report?.gate == .closed && $0.wantsArchivedWAL },
        action: { node in
            guard node.postgres.report?.hasReplayedAll == true else { return .wait(node.unknownWALEndReason) }
            guard node.store.data.state == .joining else {
                // Fetching makes the local WAL grow although the walreceiver is blocked (the gate is closed).
                // A failover assumes that the WAL of such a standby is fixed. So the data is first marked as
                // `joining`, which keeps this member from reporting a WAL position to a failover.
                var record = node.store.data
                record.state = .joining
                return .write(record)
            }
            guard node.mayTry(.fetchWAL), let plan = node.walFetchPlan else {
                return .wait(node.jobs.failureText)
            }
            return .order(.fetchWAL(plan))
        })
}

extension Node {
    /// After `fetchLimit` consecutive failures to fetch WAL, the backup repository is not used for the
    /// duration `repositoryRetryDelay`.
    private static let (fetchLimit, repositoryRetryDelay) = (3, Duration.seconds(600))
    /// The data size, in bytes, from which a clone uses the backup repository even if the repository is not
    /// the preferred source.
    private static let largeBytes: UInt64 = 1 << 30

    private var fetchFailure: String? {
        guard let failure = jobs.failure(of: .fetchWAL), failure.count >= Node.fetchLimit,
            now - failure.at < Node.repositoryRetryDelay
        else { return nil }
        return failure.reason
    }

    var wantsArchivedWAL: Bool {
        missingWAL != nil && settings.usesRepository && view.asStandby?.backup != nil && fetchFailure == nil
    }

    fileprivate var walFetchPlan: WALFetchPlan? {
        guard let source = view.joiningUpstream, let end = postgres.walEnd, let oldest = missingWAL
        else {
            return nil
        }
        return WALFetchPlan(policies: repositoriesToRead, source: source, end: end, oldest: oldest)
    }

    /// The backup repositories from which this member may read, with the healthiest repository first.
    var repositoriesToRead: [BackupPolicy] {
        guard settings.usesRepository, let document else { return [] }
        let ranks = document.repositories.sorted { one, _ in one == document.bestRepositoryForRestore }
        return ranks.compactMap { document.backups($0)?.policy }
    }

    func chooseBackup(for plan: inout ClonePlan) {
        guard settings.usesRepository, let document else { return }
        guard let backups = document.backups(document.bestRepositoryForRestore),
            let newest = backups.record?.newest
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
