public import Consensus

/// An operator's request that no member be promoted for a while (protocol: Pause).
public struct Pause: Hashable, Codable, Sendable {
    /// The version of the document when the pause was requested. It tells one pause from the next.
    public var since: Version
    /// The pause ends by itself after this time; nil is never.
    public var milliseconds: Int64?
    /// The end for display, in seconds since 1970 by the clock of the agent that was asked.
    public var until: Int64?
}

extension Rule {
    static let pauseOver = Rule(
        name: "pause-over", why: "A pause with a time limit ends by itself.",
        applies: { $0.isLeader && $0.isPaused && $0.pauseLeft == .zero && $0.raft.canPropose },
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

    /// How much of the pause is left; nil when not paused, or paused without an end.
    var pauseLeft: Duration? {
        guard let heard = failover.pause, let length = heard.pause.milliseconds else { return nil }
        return max(.zero, heard.at + .milliseconds(length) - now)
    }

    /// During a pause only the primary on record may be promoted. It has no other way back once its agent
    /// can't be sure of its WAL.
    var isBarredByPause: Bool {
        let accepted = raft.hard.accepted?.document
        guard isPaused || accepted?.pause != nil else { return false }
        return !isPrimaryOnRecord || accepted?.primary?.member != me
    }

    mutating func recordPause(_ document: ClusterDocument) {
        let end = document.pause?.milliseconds.map { " for \($0 / 1000) s" } ?? ""
        let text =
            isPaused
            ? "the cluster is paused\(end): no member will be promoted. Fencing stays on: a primary "
                + "that can't reach a majority of the voters is still stopped"
            : "the cluster is no longer paused: automatic failover is on again"
        record(isPaused ? .paused : .resumed, .warning, text)
    }

    /// The primary on record, when this leader should release the term to it because the cluster is paused.
    var pausedPrimary: MemberID? {
        guard isLeader, isPaused, raft.canPropose, isFenced,
            let primary = document?.primary?.member, primary != me, isReachable(primary),
            let heard = report(of: primary)?.report, heard.unfit == nil,
            document?.voters.contains(primary) == true,
            !failover.wasTransferred(to: primary, within: raft.timings.lease, at: now)
        else { return nil }
        return primary
    }

    mutating func judgePause(
        _ milliseconds: Int64?, _ until: Int64?, _ document: ClusterDocument
    ) -> CommandAnswer {
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        var next = document
        next.pause = Pause(since: raft.hard.acceptedVersion, milliseconds: milliseconds, until: until)
        drive(.propose(next))
        return CommandAnswer(
            verdict: .accepted,
            lines: [
                "automatic failover and automatic changes of the voters are off",
                "a primary that can't reach a majority of the voters still stops when its lease expires",
            ])
    }

    mutating func judgeResume(_ document: ClusterDocument) -> CommandAnswer {
        guard document.pause != nil else {
            return CommandAnswer(verdict: .accepted, lines: ["the cluster is not paused"])
        }
        guard raft.canPropose else {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        var next = document
        next.pause = nil
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: ["automatic failover is on again"])
    }
}
