import Consensus

// A demoted cluster drops the slots that Postgres has synced (protocol: Standby clusters).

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
    /// Synchronization is off, so the next start of Postgres removes the mark from its synced slots.
    var hasSlotsToRelease: Bool {
        guard followsAfterDemotion, let own = slots.own, own.syncsSlots != true else { return false }
        return own.logical.contains { $0.isSynced == true }
    }

    var asksToReleaseSlots: Bool {
        hasSlotsToRelease && now >= slots.nextFetch && isStreaming && !isPaused && !isReplayPaused
    }

    /// On the leader: the member that may restart. One at a time, and last the leader, from which the others
    /// stream. A member that does not stream delays nobody, since the slots hold back the source's vacuum.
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
