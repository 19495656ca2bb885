import Consensus

// This file handles *unproven* data: data that may come from a different WAL history than its timeline number
// suggests. Its WAL is compared with the upstream server's WAL before the member streams, is rewound or
// counts as valid. Otherwise the member could apply the WAL of one history to the data of another
// (docs/internals/identity.md: Comparing histories).

extension Rule {
    static let acceptProven = Rule(
        name: "accept-proven",
        why:
            "This member's WAL is identical to the upstream server's, so its data is part of the "
            + "cluster's history.",
        applies: { $0.store.data.unproven != nil && $0.isProvenPartOfHistory },
        action: { node in
            var record = node.store.data
            record.state = record.unproven ?? .joining
            record.unproven = nil
            record.lostBranches = nil
            return .write(record)
        })

    static let compareWAL = Rule(
        name: "compare-wal",
        why: "This member's WAL is compared with the upstream server's, because equal timelines and LSNs "
            + "can hide different WAL.",
        applies: { $0.comparisonPlan != nil && $0.currentComparison == nil && $0.mayTry(.compareWAL) },
        action: { node in node.comparisonPlan.map { .order(.compareWAL($0)) } ?? .wait(nil) })

    static let otherHistory = Rule(
        name: "other-history",
        why:
            "This member's WAL differs in content from the upstream server's, so its data is cloned again.",
        applies: { $0.historyMismatch != nil },
        action: { node in
            var record = node.cloningRecord
            if let found = node.currentComparison, found.isDifferent || record.divergence == nil {
                record.divergence = found.shared.map { WALDivergence(fork: $0, end: found.own) }
                // No common position is known, so the data is marked as stray (changed outside the cluster's
                // history). The clone then saves all WAL of the newest timeline, or else keeps the old data
                // directory.
                if found.shared == nil { record.isStray = true }
            }
            return .giveUp(record, node.historyMismatch ?? "")
        })

    static let awaitProof = Rule(
        name: "await-proof",
        why: "Before this standby may stream or be rewound, its WAL must be compared with the upstream "
            + "server's.",
        applies: { $0.needsProof && !$0.mayTrustTimelineNumbers },
        action: { node in
            let failure = node.jobs.failure(of: .compareWAL).map { "its WAL can't be compared: \($0.reason)" }
            let doubt =
                node.rejoin.comparison?.result.isOtherBehind == true
                ? "its WAL can't be compared yet, because the upstream server has not reached this "
                    + "member's LSN on this timeline. The agent keeps retrying"
                : "its WAL has not been compared with the upstream server's yet"
            return .wait(node.sourceStatus?.waitText ?? failure ?? doubt)
        })
}

extension Node {
    /// How long the result of a comparison stays current. If the member is still waiting after this time, the
    /// WAL is compared again, because the upstream server may have changed.
    private static let comparisonLife = Duration.seconds(2)

    /// Whether the local WAL must be compared with the upstream server's WAL. This is required for unproven
    /// data, unless that data will be cloned anyway. It is also required each time the leader of a standby
    /// cluster starts to stream from the source cluster, which may have been replaced or restored.
    fileprivate var needsProof: Bool {
        guard store.data.unproven != nil || followsSourceAsLeader, postgres.report?.gate == .closed else {
            return false
        }
        return store.data.state == .valid && store.data.isStray != true || !hasDiverged || isWorthRewinding
    }

    /// The end of the local WAL for the comparison. While the standby is still replaying, this is an upper
    /// bound read from the WAL files. A comparison at that bound can prove that the WAL is the same, but not
    /// that it differs.
    private var comparedEnd: WALPosition? { postgres.walEnd ?? postgres.report?.endInFiles }

    fileprivate var comparisonPlan: WALComparisonPlan? {
        guard needsProof, hasPrimaryBeacon, let own = comparedEnd, let system = document?.systemIdentifier,
            postgres.walEnd != nil || store.data.unproven != nil, !awaitsReplay,
            let upstream = hasDiverged && isWorthRewinding
                ? rewindSource : sourceUpstream ?? view.joiningUpstream
        else { return nil }
        return WALComparisonPlan(upstream: upstream, own: own, systemIdentifier: system)
    }

    fileprivate var currentComparison: WALComparison? {
        guard let last = rejoin.comparison, last.plan == comparisonPlan, now - last.at < Node.comparisonLife
        else { return nil }
        return last.result
    }

    /// Whether the other server in `comparison` was on the cluster's current timeline. A comparison with a
    /// server on another timeline proves nothing about the cluster's history.
    private func isOfThisHistory(_ comparison: WALComparison) -> Bool {
        comparison.theirs.timeline == view.primary?.timeline
    }

    fileprivate var isProvenPartOfHistory: Bool {
        guard let found = rejoin.comparison?.result, postgres.report?.gate == .closed else { return false }
        return found.hasAllOfOwn && found.own == comparedEnd && isOfThisHistory(found)
    }

    /// Whether the comparison allows the ordinary rules, which look only at timeline numbers and LSNs, to
    /// rewind this member or to let it stream.
    fileprivate var mayTrustTimelineNumbers: Bool {
        guard let found = currentComparison else { return false }
        // The leader of a standby cluster may try to stream even if the source cluster has removed the WAL to
        // compare. The source then refuses the stream, and the agent reports the source's error.
        guard store.data.unproven != nil else { return !found.isDifferent && !found.isOtherBehind }
        return found.isConfirmed && isOfThisHistory(found) && hasDiverged && !found.hasAllOfTheirs
    }

    /// The reason why the comparison requires a new clone, or nil if it does not. The valid data of a standby
    /// cluster's leader is never discarded for this reason, because it may be the last copy of data that the
    /// source cluster has lost.
    fileprivate var historyMismatch: String? {
        guard needsProof, postgres.walEnd != nil, let found = currentComparison, isOfThisHistory(found),
            store.data.state != .valid, !mayTrustTimelineNumbers, !found.hasAllOfTheirs
        else { return nil }
        let upstream = comparisonPlan?.upstream.member.name ?? "its upstream"
        guard found.shared != nil || found.isDifferent else {
            return
                "its WAL (ending at \(found.own)) can't be compared with the cluster's history, "
                + "because \(upstream) has removed that part of the WAL. \(me) will be cloned again"
        }
        return "its WAL (ending at \(found.own)) differs from the WAL of \(upstream) although the timeline "
            + "number is the same. \(me) will be cloned again"
    }

    mutating func concludeComparison(_ plan: WALComparisonPlan, _ outcome: PostgresOutcome, begun: Instant) {
        guard let result = outcome.comparison, rejoin.isSinceHistoryChange(begun) else { return }
        rejoin.compared(result, by: plan, at: now)
    }

    /// Marks the local data as unproven, so that its WAL is compared before further use. It is called when
    /// the cluster has adopted a WAL history that may not be a continuation of its previous history.
    mutating func markDataUnproven() {
        rejoin.historyChanged(at: now)
        var record = store.data
        record.unproven = record.unproven ?? (record.state == .valid ? .valid : .joining)
        if record.state == .valid { record.state = .joining }
        if record.state != .none { write(record) }
    }
}
