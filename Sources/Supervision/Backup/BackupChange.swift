import Consensus

/// A request to change the backup settings or backup results in the cluster document, which is the cluster's
/// shared state. Every request is idempotent, so it is safe to send it twice.
public enum BackupChange: Hashable, Codable, Sendable {
    /// Sets the backup policy. Nil turns backups off, and leaves the contents of the repository untouched.
    case policy(BackupPolicy?)
    /// Sets the second backup repository. Nil makes the cluster stop using a second repository.
    case second(repository: BackupRepository?)
    /// Stores a summary of what the primary found in the repository at the location `repository`. The request
    /// is refused if the cluster no longer uses that location.
    case found(RepositorySummary, repository: String)
    /// Stores the result of a restore test of the repository at the location `repository`. The request is
    /// refused if the cluster no longer uses that location.
    case verified(BackupVerification, repository: String)
}

extension Node {
    /// Validates a backup change on the Raft leader, and proposes the changed cluster document to the voters
    /// (protocol: Archive).
    mutating func handleBackupCommand(_ change: BackupChange, _ document: ClusterDocument) -> CommandAnswer {
        if let answer = refusal(to: change, document) { return answer }
        let next = document.changing(change)
        if next == document { return CommandAnswer(verdict: .accepted, lines: ["nothing had to be changed"]) }
        if switchover.isRunning {
            return .tryAgain(
                "the change was not made, because a switchover is under way. Try again "
                    + "afterwards")
        }
        if !raft.canPropose {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        recordChange(change, from: document)
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted)
    }

    private func refusal(to change: BackupChange, _ document: ClusterDocument) -> CommandAnswer? {
        switch change {
        case .policy(nil), .second(nil): return nil
        case .policy(let policy?):
            return refusal(of: policy.repository, as: .first, document)
        case .second(let repository?):
            guard document.backup != nil else {
                return .refused(
                    "a second backup repository can't be added, because the cluster has no "
                        + "first repository")
            }
            return refusal(of: repository, as: .second, document)
        case .found(_, let location), .verified(_, let location):
            guard document.rank(of: location) == nil else { return nil }
            return .refused("\(location) is not the cluster's backup repository any more")
        }
    }

    private func refusal(
        of repository: BackupRepository, as rank: RepositoryOrdinal, _ document: ClusterDocument
    )
        -> CommandAnswer?
    {
        if let known = document.rank(of: repository.location), known != rank {
            return .refused(
                "\(repository.location) is the \(known.rawValue) repository already. The cluster's two "
                    + "backup repositories must be in different locations")
        }
        guard repository.bytes > BackupPolicy.mostBytes else { return nil }
        return .refused("the repository's settings may take at most \(BackupPolicy.mostBytes) bytes")
    }

    private mutating func recordChange(_ change: BackupChange, from document: ClusterDocument) {
        switch change {
        case .policy(nil): record(.backup, .notice, "backups were turned off at an operator's request")
        case .policy(let policy?):
            record(
                .backup, .notice, "backups go to \(policy.repository.location) at an operator's request"
            )
        case .second(let repository):
            let text = repository.map { "backups also go to \($0.location)" }
            record(
                .backup, .notice,
                "\(text ?? "the second repository is no longer used") at an operator's request")
        case .found(let found, let location):
            let before = document.rank(of: location).flatMap(document.backups)?.record
            let place = document.backups(.second) == nil ? "" : "\(location): "
            if let newest = found.newest, newest.ended > before?.newest?.ended ?? 0 {
                record(.backup, .notice, place + "backup \(newest.label) is complete")
            }
            let foreign = found.foreignTimelines?.filter { $0 > document.maximumTimeline } ?? []
            if !foreign.isEmpty {
                record(.backup, .warning, place + RepositorySummary.text(ofForeign: foreign))
            }
        case .verified(let test, let location):
            let place = document.backups(.second) == nil ? "" : "\(location): "
            guard test.failure == nil else { return }
            let target = test.target.map { " and replayed WAL to \($0)" } ?? ""
            record(.backup, .notice, place + "\(test.member) restored backup \(test.backup ?? "")\(target)")
        }
    }
}

extension RepositoryState {
    var status: BackupStatus {
        BackupStatus(
            repository: policy.repository.location, schedule: policy.schedule, record: record,
            verification: verification)
    }
}

extension ClusterDocument {
    fileprivate func changing(_ change: BackupChange) -> ClusterDocument {
        var next = self
        switch change {
        case .policy(let policy):
            next.backup = policy
            if policy?.repository.location != backup?.repository.location {
                (next.backupRecord, next.backupVerification) = (nil, nil)
            }
            if policy == nil || backup == nil { next.secondBackups = nil }
        case .second(let repository):
            let known =
                repository?.location == secondBackups?.policy.repository.location ? secondBackups : nil
            next.secondBackups = repository.map { repository in
                let policy = BackupPolicy(repository: repository, schedule: BackupSchedule())
                return RepositoryState(
                    policy: policy, record: known?.record, verification: known?.verification)
            }
        case .found(var found, let location):
            (found.gap, found.failure) = (found.gap?.bounded, found.failure?.bounded)
            found.overdue = found.overdue?.bounded
            if rank(of: location) == .second {
                next.secondBackups?.record = found
            } else {
                next.backupRecord = found
            }
            let near = found.foreignTimelines?.filter {
                $0 <= maximumTimeline &+ RepositorySummary.longestSkip
            }
            next.maximumTimeline = max(maximumTimeline, near?.max() ?? 0)
        case .verified(var test, let location):
            test.failure = test.failure?.bounded
            if rank(of: location) == .second {
                next.secondBackups?.verification = test
            } else {
                next.backupVerification = test
            }
        }
        return next
    }
}

extension String {
    /// This string, truncated to at most `RepositorySummary.mostTextBytes` bytes, so that it is small enough
    /// for the cluster document and for heartbeat messages.
    var bounded: String {
        utf8.count <= RepositorySummary.mostTextBytes
            ? self : String(decoding: utf8.prefix(RepositorySummary.mostTextBytes - 6), as: UTF8.self) + "…"
    }
}
