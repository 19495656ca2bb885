import Consensus

/// Handles the commands that start or abort a switchover, and the signal SIGUSR1, which also starts one.
extension Node {
    /// Whether this member is a primary in `region` that accepts clients, and the newest accepted cluster
    /// document does not move the primary to another region.
    private func isLed(from region: String) -> Bool {
        guard isOpen, let newest = raft.hard.accepted?.document, !newest.isMoving else { return false }
        return newest.primaryRegion == region && myRecord?.region == region
    }

    mutating func handleSwitchoverCommand(
        to wanted: MemberID?, movingTo region: String?, dryRun: Bool, _ reason: String,
        _ document: ClusterDocument
    ) -> CommandAnswer {
        if let region, (wanted ?? me) == me, isLed(from: region) {
            let line = "the primary \(me) is in region \(region) already"
            return CommandAnswer(verdict: .accepted, lines: [line])
        }
        let region = region ?? document.primaryRegion
        if isPaused {
            let reason = "the cluster is paused: no member is promoted until you run `matriarch resume`"
            return .refused(reason)
        }
        if let reason = switchoverBlocked(document) { return .tryAgain(reason) }
        let isMoving = region != document.primaryRegion
        if isMoving, let refusal = refusalToMove(to: region, target: wanted, document) { return refusal }
        let candidates = isMoving ? candidates(in: region) : successors
        if wanted == nil, candidates.isEmpty {
            let reason = noCandidateReason(in: isMoving ? region : nil)
            let passes = document.members.contains {
                hasOnlyTemporaryObstacles($0.id, in: region, isNamed: isMoving)
            }
            return passes ? .tryAgain(reason) : .refused(reason)
        }
        let ready = candidates.filter { backlog(of: $0) == nil }
        let target =
            wanted ?? ready.first { slotsLeft(behindBy: $0) == nil } ?? ready.first ?? candidates.first ?? me
        if let why = refusal(of: target, unlessVoter: false, in: region) {
            let home = document.member(target)?.region ?? region
            let way =
                home == region ? "" : ": `matriarch region move \(home)` moves the primary to that region"
            return hasOnlyTemporaryObstacles(target, in: region) ? .tryAgain(why) : .refused(why + way)
        }
        if let why = backlog(of: target) ?? slotsLeft(behindBy: target) { return .tryAgain(why) }
        let steps = steps(to: target, document)
        if let refusal = readinessRefusal(of: target, isNamed: wanted != nil) { return refusal }
        if dryRun {
            var plan = CommandAnswer(verdict: .accepted, content: steps, target: target)
            plan.downtimeSeconds = downtime(switchingTo: target) / .seconds(1)
            return plan
        }
        var next = document
        next.switchover = SwitchoverIntent(target: target, from: me, term: raft.term, reason: reason)
        record(.switchover, .notice, "switching over from \(me) to \(target) (asked by \(reason))")
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, content: steps, target: target)
    }

    private func steps(to target: MemberID, _ document: ClusterDocument) -> [CommandOutputLine] {
        let isMoving = document.member(target)?.region != document.primaryRegion
        var steps = ["run a checkpoint on \(me), while clients continue to write"]
        if isMoving, document.durability.isQuorum {
            steps.insert(
                "make commits on \(me) wait for synchronous standbys in the region of \(target)", at: 0)
        }
        let votes =
            isMoving ? moveSteps(target, document) : loanSteps(target, document).map(CommandOutputLine.plain)
        let rest = [
            "make new clients wait, and stop Postgres on \(me)",
            "\(target) stops replication on the standbys, compares their WAL positions and is promoted"
                + " on timeline \(document.maximumTimeline + 1)",
            "the other standbys follow \(target); \(me) comes back as a standby",
        ]
        let copies = document.members.filter { member in
            isReachable(member.id)
                && [.cloning, .rewinding].contains(peers.report(of: member.id)?.report.dataState)
        }
        let reindexing = misreading(of: target).map {
            "indexes must be rebuilt after this switchover: \($0.reason)"
        }
        let changes = differences(of: target, from: me).map { $0.text(on: target.name, and: me.name) }
        return steps.map(CommandOutputLine.plain) + votes + rest.map(CommandOutputLine.plain)
            + ([reindexing].compactMap { $0 } + changes).map(CommandOutputLine.warning)
            + copies.map {
                .warning(
                    "this switchover may interrupt the clone or rewind of \($0.id), which then has "
                        + "to start again")
            }
    }

    /// Handles the command to abort a switchover. The agent's rules afterwards restore the voters and the
    /// synchronous standbys, if the switchover had changed them.
    mutating func handleAbortSwitchoverCommand(_ document: ClusterDocument) -> CommandAnswer {
        guard document.switchover != nil || switchover.isRunning else {
            return CommandAnswer(verdict: .accepted, lines: ["no switchover is under way"])
        }
        if switchover.isClosed {
            return CommandAnswer(
                verdict: .refused,
                reason: "\(me) has already stopped accepting writes: the switchover can't be aborted"
            )
        }
        guard raft.canPropose else {
            return .tryAgain("another change of the cluster's configuration is still in progress")
        }
        var next = document
        next.switchover = nil
        abandonSwitchover(because: "it was aborted at an operator's request")
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: ["\(me) stays primary"])
    }

    /// Returns the reason to postpone a switchover if `target` has more than `maximum_lag_on_failover` of WAL
    /// left to replay, and nil otherwise. Clients could not write until the target had replayed that WAL.
    func backlog(of target: MemberID) -> String? {
        guard let document, let left = replayLag(of: target), left > document.maximumLagOnFailover else {
            return nil
        }
        return "\(target) has \(left.byteSize) of WAL left to replay, more than maximum_lag_on_failover "
            + "(\(document.maximumLagOnFailover.byteSize)): clients would be unable to write "
            + "during that replay"
    }

    /// Returns how many bytes the replay on `member` is behind this primary, or nil if a position is unknown.
    /// It uses the newer of two replay positions, one from the member's status report and one seen by the
    /// primary, because under load a report that is a second old is far behind.
    func replayLag(of member: MemberID) -> UInt64? {
        guard let mine = postgres.report?.position, let told = peers.report(of: member)?.report.replayed
        else {
            return nil
        }
        return max(told, progress(of: member)?.replayed ?? told).behind(mine.lsn)
    }

    private func switchoverBlocked(_ document: ClusterDocument) -> String? {
        if !writesAsPrimary || !isOpen {
            return "\(me) does not accept writes as primary yet (its agent is at the step "
                + "'\(decision.rule)'; see `matriarch explain`)"
        }
        if switchover.isRunning || document.switchover != nil { return "a switchover is under way" }
        if document.isUpgradeUndecided { return "an upgrade is under way" }
        if isDocumentChanging(document) {
            return "another change of the cluster's configuration is still in progress"
        }
        return nil
    }
}

extension ClusterDocument {
    /// Whether a major upgrade is in a phase during which the primary must not change.
    public var isUpgradeUndecided: Bool { upgrade?.phase.isUndecided == true }
}
