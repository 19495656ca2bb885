import Consensus

// A cluster that was demoted to a standby cluster must drop its old logical slots. Postgres refuses to drop a
// slot that its own slot synchronization has marked as `synced`, so the members restart Postgres, one at a
// time, to remove that mark (protocol: Standby clusters).

extension Rule {
    static let releaseSyncedSlots = Rule(
        name: "release-synced-slots",
        why: "The cluster was demoted. Postgres restarts so that its copies of the old logical "
            + "slots can be dropped.",
        applies: { node in
            node.asksToReleaseSlots && node.jobs.background == nil
                && (node.isLeader ? node.slotReleaser : node.freshBeacon?.slotLoader) == node.me
        },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })
}

extension Node {
    /// Whether this member of a demoted cluster still has slots that are marked as `synced`, although
    /// `sync_replication_slots` is off. The next start of Postgres removes the mark, and the slots can then
    /// be dropped.
    var hasSlotsToRelease: Bool {
        guard followsAfterDemotion, let own = slots.own, own.syncsSlots != true else { return false }
        return own.logical.contains { $0.isSynced == true }
    }

    /// Whether this member asks the Raft leader for permission to restart Postgres, in order to remove the
    /// `synced` mark from its slots.
    var asksToReleaseSlots: Bool {
        hasSlotsToRelease && now >= slots.nextFetch && postgres.isStreaming && !isPaused
            && !postgres.isReplayPaused
    }

    /// On the Raft leader: the member that may restart Postgres to remove the `synced` mark from its slots;
    /// nil if no member may do so now.
    ///
    /// Members restart one at a time. The leader is last, because the others stream from it. A member that is
    /// running but not streaming does not delay the restarts, because the remaining slots hold back vacuum in
    /// the source cluster.
    var slotReleaser: MemberID? {
        guard followsAfterDemotion, jobs.foreground == nil else { return nil }
        let others = peers.reports.filter {
            $0.member != me && isReachable($0.member) && $0.report.dataState == .valid
        }
        let isOneRestarting = others.contains {
            [.stopped, .starting].contains($0.report.state) || $0.report.rule == Rule.orderRunning.name
        }
        guard !isOneRestarting else { return nil }
        return others.first { $0.report.asksToLoadSlots == true }?.member ?? (asksToReleaseSlots ? me : nil)
    }
}
