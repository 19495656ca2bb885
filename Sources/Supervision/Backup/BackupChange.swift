import Consensus

/// A change to what the document says of backups. Each may be asked for twice.
public enum BackupChange: Hashable, Codable, Sendable {
    /// Nil turns backups off, and leaves the repository as it is.
    case policy(BackupPolicy?)
    /// `repository` is the location that the result is about. A result about another one is refused.
    case found(BackupRecord, repository: String)
    case verified(BackupVerification, repository: String)
}

extension Node {
    /// On the leader: proposes the change (protocol: Archive).
    mutating func judgeBackup(_ change: BackupChange, _ document: ClusterDocument) -> CommandAnswer {
        if let answer = refusal(to: change, document) { return answer }
        let next = document.changing(change)
        if next == document { return CommandAnswer(verdict: .accepted, lines: ["nothing had to be changed"]) }
        if switchover.isRunning { return .tryAgain("a switchover is under way") }
        if !raft.canPropose { return .tryAgain("another change of the cluster is being committed") }
        recordChange(change, from: document)
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted)
    }

    private func refusal(to change: BackupChange, _ document: ClusterDocument) -> CommandAnswer? {
        switch change {
        case .policy(nil): return nil
        case .policy(let policy?):
            guard policy.repository.bytes <= BackupPolicy.mostBytes else {
                return .refused("the repository's settings may take at most \(BackupPolicy.mostBytes) bytes")
            }
            return olderAgentRefusal(document)
        case .found(_, let location), .verified(_, let location):
            guard location != document.backup?.repository.location else { return nil }
            return .refused("\(location) is not the cluster's backup repository any more")
        }
    }

    /// An alarm is raised when a trouble begins. Its text may change while it lasts.
    private mutating func recordChange(_ change: BackupChange, from document: ClusterDocument) {
        switch change {
        case .policy(nil): record(.backup, .notice, "backups are turned off (asked by command)")
        case .policy(let policy?):
            record(.backup, .notice, "backups go to \(policy.repository.location) (asked by command)")
        case .found(let found, _):
            let before = document.backupRecord
            if let newest = found.newest, newest.ended > before?.newest?.ended ?? 0 {
                record(.backup, .notice, "backup \(newest.label) is complete")
            }
            let foreign = found.foreignTimelines?.filter { $0 > document.maximumTimeline } ?? []
            if !foreign.isEmpty { record(.backup, .warning, BackupRecord.text(ofForeign: foreign)) }
            if let gap = found.gap, before?.gap == nil { record(.archiveGap, .alarm, gap) }
            if let why = found.failure, before?.failure == nil { record(.backupFails, .alarm, why) }
            if let late = found.overdue, before?.overdue == nil { record(.backupOld, .alarm, late) }
        case .verified(let test, _):
            if let why = test.failure {
                return record(.verifyFails, .alarm, "the restore test on \(test.member) failed: \(why)")
            }
            let target = test.target.map { " and replayed WAL to \($0)" } ?? ""
            record(.backup, .notice, "\(test.member) restored backup \(test.backup ?? "")\(target)")
        }
    }

    func backupStatus(_ document: ClusterDocument) -> BackupStatus? {
        guard let policy = document.backup else { return nil }
        var status = BackupStatus(repository: policy.repository.location, schedule: policy.schedule)
        (status.record, status.verification) = (document.backupRecord, document.backupVerification)
        return status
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
        case .found(var found, _):
            (found.gap, found.failure) = (found.gap?.bounded, found.failure?.bounded)
            found.overdue = found.overdue?.bounded
            next.backupRecord = found
            let near = found.foreignTimelines?.filter { $0 <= maximumTimeline &+ BackupRecord.longestSkip }
            next.maximumTimeline = max(maximumTimeline, near?.max() ?? 0)
        case .verified(var test, _):
            test.failure = test.failure?.bounded
            next.backupVerification = test
        }
        return next
    }
}

extension String {
    /// Cut to the size that the document and the beacon carry.
    var bounded: String {
        utf8.count <= BackupRecord.mostTextBytes
            ? self : String(decoding: utf8.prefix(BackupRecord.mostTextBytes - 6), as: UTF8.self) + "…"
    }
}
