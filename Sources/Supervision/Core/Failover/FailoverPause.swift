public import Consensus

/// An operator's request, made with `matriarch pause`, to turn off automatic failover (protocol: Pause).
/// During a pause only the last primary may run as primary.
public struct FailoverPause: Hashable, Codable, Sendable {
    /// The version of the cluster document when the pause was requested. The version distinguishes one pause
    /// from the next.
    public var since: Version
    /// The duration after which the pause ends automatically, in milliseconds; nil if the pause has no time
    /// limit.
    public var milliseconds: Int64?
    /// The time at which the pause ends, in seconds since 1970 by the clock of the agent that received the
    /// command. It is only displayed, and is nil if the pause has no time limit.
    public var until: Int64?
}

extension Rule {
    static let pauseOver = Rule(
        name: "pause-over", why: "A pause with a time limit ends by itself.",
        applies: {
            $0.isLeader && $0.isPaused && $0.failover.pauseLeft(at: $0.now) == .zero && $0.raft.canPropose
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.pause = nil
            return .propose(document, "the pause has reached its time limit, so automatic failover resumes")
        })

    static let paused = Rule(
        name: "paused",
        why: "While the cluster is paused, no standby is promoted: only the last primary may "
            + "run as primary.",
        applies: { $0.pausedPrimary != nil },
        action: {
            .release(
                to: $0.pausedPrimary,
                "\($0.me) won the election, but can't be promoted while the cluster is paused. It hands "
                    + "the leadership back to the last primary, \($0.pausedPrimary?.name ?? "")")
        })
}

extension Node {
    var isPaused: Bool { document?.pause != nil }

    /// Whether a pause forbids the promotion of this member. A pause counts as soon as it is in the accepted
    /// cluster document, even if it is not known to be committed.
    ///
    /// The member that the document names as the primary may still be promoted. If its agent can't be sure
    /// that its WAL is complete, a promotion is the only way for that member to become the primary again.
    var isBarredByPause: Bool {
        let accepted = raft.hard.accepted?.document
        guard isPaused || accepted?.pause != nil else { return false }
        return !isPrimaryOnRecord || accepted?.primary?.member != me
    }

    /// Records the event that the cluster was paused or resumed.
    mutating func recordPause(_ document: ClusterDocument) {
        let end = document.pause?.milliseconds.map { " for \($0 / 1000) s" } ?? ""
        let text =
            isPaused
            ? "the cluster is paused\(end): no member will be promoted. Fencing stays on: a primary "
                + "that can't reach a majority of the voters is still stopped"
            : "the cluster is no longer paused: automatic failover is on again"
        record(isPaused ? .paused : .resumed, .warning, text)
    }

    /// The last primary, if this Raft leader should hand the leadership back to it because the cluster is
    /// paused; nil otherwise.
    fileprivate var pausedPrimary: MemberID? {
        guard isLeader, isPaused, raft.canPropose, isFenced,
            let primary = document?.primary?.member, primary != me, isReachable(primary),
            let heard = peers.report(of: primary)?.report, heard.unfit == nil,
            document?.voters.contains(primary) == true,
            !failover.wasTransferred(to: primary, within: raft.timings.lease, at: now)
        else { return nil }
        return primary
    }

    /// Handles `matriarch pause` on the Raft leader. `milliseconds` and `until` are stored in the
    /// `FailoverPause`.
    mutating func handlePauseCommand(
        _ milliseconds: Int64?, _ until: Int64?, _ document: ClusterDocument
    ) -> CommandAnswer {
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        var next = document
        next.pause = FailoverPause(since: raft.hard.acceptedVersion, milliseconds: milliseconds, until: until)
        stepRaft(.propose(next))
        return CommandAnswer(
            verdict: .accepted,
            lines: [
                "automatic failover and automatic changes of the voters are off",
                "a primary that can't reach a majority of the voters still stops when its lease expires",
            ])
    }

    /// Handles `matriarch resume` on the Raft leader.
    mutating func handleResumeCommand(_ document: ClusterDocument) -> CommandAnswer {
        guard document.pause != nil else {
            return CommandAnswer(verdict: .accepted, lines: ["there is no pause to end"])
        }
        guard raft.canPropose else {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        var next = document
        next.pause = nil
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: ["automatic failover is on again"])
    }
}

extension FailoverState {
    /// The remaining duration of the pause; nil if the cluster is not paused, or if the pause has no time
    /// limit.
    func pauseLeft(at now: Instant) -> Duration? {
        guard let heard = pause, let length = heard.pause.milliseconds else { return nil }
        return max(.zero, heard.at + .milliseconds(length) - now)
    }
}
