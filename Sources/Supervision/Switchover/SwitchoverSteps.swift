import Consensus

extension Rule {
    static let switchoverOvertaken = Rule(
        name: "switchover-overtaken",
        why: "A switchover that was requested in an earlier term, or already tried, is not carried out.",
        applies: { node in
            guard node.writesAsPrimary, let intent = node.document?.switchover else { return false }
            return intent.term != node.raft.term || intent.from != node.me
                || (!node.switchover.isRunning && node.switchover.hasTriedIntent)
        },
        action: { node in
            guard var document = node.document else { return .wait(nil) }
            document.switchover = node.inheritedMove
            return .propose(
                document,
                document.switchover.map { "the move to \($0.target) goes on" }
                    ?? "an unfinished switchover is dropped")
        })

    static let switchoverLostTarget = Rule(
        name: "switchover-lost-target",
        why: "A switchover is abandoned before clients are held if its target can't take over.",
        applies: { node in
            guard let run = node.switchover.run, !run.isClosed else { return false }
            return node.refusalToGoOn(with: run) != nil
                || node.now - run.startedAt > Timings.switchoverTimeout
        },
        action: { node in
            .abandonSwitchover(
                node.switchover.run.flatMap(node.refusalToGoOn) ?? "the switchover took too long to begin")
        })

    static let switchoverCheckpoint = Rule(
        name: "switchover-checkpoint", why: "A checkpoint before the switchover keeps the shutdown short.",
        applies: { $0.switchover.run?.phase == .checkpointing && $0.jobs.checkpoint == nil },
        action: { node in
            let successor = node.switchover.run.flatMap { node.document?.member($0.target) }
            let warming = node.view.joiningUpstream.flatMap { own in
                successor.map { node.redirecting(own, to: $0) }
            }
            return .order(.checkpoint(successor: successor?.synchronousName, warming: warming))
        })

    static let switchoverAwaitCheckpoint = Rule(
        name: "switchover-await-checkpoint", why: "Clients go on writing until the checkpoint is done.",
        applies: { $0.switchover.run?.phase == .checkpointing },
        action: { _ in .wait("checkpoint before the switchover") })

    static let switchoverAwaitTarget = Rule(
        name: "switchover-await-target",
        why: "The target must be streaming and have the latest cluster document before the primary stops.",
        applies: { node in
            guard let run = node.switchover.run, !run.isClosed else { return false }
            if node.report(of: run.target)?.report.streaming != true { return true }
            if node.awaitsCatchUp(run) { return true }
            if node.document?.durability.isQuorum == true, node.document?.canCount(run.target) != true {
                return true
            }
            // A target that streams from a relay would miss the end of the WAL.
            let mayCascade = node.document?.isMoving == true || node.view.hasCascades
            if mayCascade, !node.isConnected(run.target) { return true }
            return !node.raft.holdsNewest(run.target)
        },
        action: {
            let target = $0.switchover.run?.target.name ?? ""
            return .wait(
                "waiting for \(target) to stream, to be eligible and to receive the latest cluster document")
        })

    static let switchoverClose = Rule(
        name: "switchover-close",
        why: "During a switchover new clients are held, and open sessions may finish their work.",
        applies: { $0.switchover.run?.isClosed == false }, action: { _ in .closeClients })

    static let switchoverStop = Rule(
        name: "switchover-stop", why: "A fast shutdown sends all remaining WAL to the standbys.",
        applies: { $0.switchover.run?.isStopped == false && $0.isAlive },
        action: { node in
            let (drain, left) = (node.settings.drainTimeout, node.standbysLeftBehind)
            return .order(.stop(bound: node.switchoverStopTimeout, draining: drain, leavingBehind: left))
        })

    static let switchoverStopped = Rule(
        name: "switchover-stopped",
        why: "Postgres has stopped, so this member will not write in this term again.",
        applies: { $0.switchover.run?.isStopped == false && !$0.isAlive },
        action: { _ in .markSwitchoverStopped }
    )

    static let switchoverRelease = Rule(
        name: "switchover-release", why: "The old primary gives up the leadership only after it is fenced.",
        applies: { $0.switchover.isStopped && $0.armedEpoch == nil && $0.isLeader },
        action: { node in
            let target = node.switchover.run?.target
            return .release(
                to: target,
                "\(node.me) is stopped and passes the leadership to \(target?.name ?? "the best standby")")
        })

    static let startSwitchover = Rule(
        name: "start-switchover", why: "The request for a switchover is committed, so the switchover begins.",
        applies: { $0.isSwitchoverPending },
        action: { node in .beginSwitchover(node.document?.switchover?.target ?? node.me) })
}

extension Node {
    /// Set while this primary takes no new clients and open sessions may finish their work.
    var drainsUntil: Instant? {
        if isHeldForUpgrade, writesAsPrimary, settings.drainTimeout > .zero {
            return upgrading.since + settings.drainTimeout + switchoverStopTimeout
        }
        guard let run = switchover.run, run.isClosed, !run.isStopped, writesAsPrimary else { return nil }
        return run.drainsUntil
    }

    /// Holds new clients from now on, and tells the other nodes with a heartbeat.
    mutating func closeClients() {
        let drains = settings.drainTimeout > .zero
        switchover.closeClients(
            drainingUntil: drains ? now + settings.drainTimeout + switchoverStopTimeout : nil, at: now)
        drive(.beat)
    }

    mutating func offerSwitchover(_ document: ClusterDocument, _ text: String) -> Bool {
        switchover.offered(at: now)
        return propose(document, text)
    }

    /// How long a switchover waits for Postgres to stop before the guard kills it. Outside the quorum modes
    /// the wait is the full stop timeout, because unsent WAL may exist nowhere else.
    var switchoverStopTimeout: Duration {
        document?.durability.isQuorum == true ? .seconds(5) : settings.stopTimeout
    }

    /// The standbys that a stop does not wait for when clients are to write again after it.
    var standbysLeftBehind: [String] {
        document?.standbysLeftBehind(successor: switchover.run?.target) ?? []
    }

    private static let reconnectTime = Duration.seconds(5)

    /// A target that falls behind during a long checkpoint, as it does at each WAL switch, is waited for.
    fileprivate func awaitsCatchUp(_ run: Switchover.Run) -> Bool {
        guard now - run.startedAt > Node.reconnectTime, let region = document?.wantedRegion else {
            return false
        }
        return isCatchingUp(run.target, in: region)
    }

    /// A reconnecting target, as each standby is once after its clone, is waited for while clients keep
    /// writing.
    fileprivate func refusalToGoOn(with run: Switchover.Run) -> String? {
        if awaitsCatchUp(run) { return nil }
        let isReconnecting = isRegionReconnecting || now - run.startedAt <= Node.reconnectTime
        if isReconnecting, isReachable(run.target), report(of: run.target)?.report.unfit == nil { return nil }
        return refusal(of: run.target, unlessVoter: false, in: document?.wantedRegion)
    }

    /// The document holds a switchover intent of this term that this primary is about to carry out.
    var isSwitchoverPending: Bool {
        guard isOpen, !switchover.isRunning, !switchover.hasTriedIntent, let intent = document?.switchover
        else {
            return false
        }
        return intent.term == raft.term && intent.from == me
    }

    mutating func abandonSwitchover(because reason: String) {
        record(.switchoverAbandoned, .warning, reason)
        switchover.abandon()
    }
}
