import Consensus

/// Routes an operator's command to the member that must handle it, and returns the answer to the operator.
extension Node {
    mutating func handle(_ command: Command, _ request: RequestID) {
        switch command {
        case .promoteCluster(_, _, asCopy: true) where mixedVersions != nil:
            // A leader of release 0.6 would not see that the promotion is for a copy.
            return refuse(request, mixedVersions ?? "")
        case .switchover, .signalSwitchover, .promoteCluster, .demoteCluster: requests.willBeRepeated(request)
        default: break
        }
        switch command.route {
        case .leader: ask(command, request)
        case .member(me): handleRestart(.request(request))
        case .member(let member): askMember(member, command, request)
        case .here where command == .signalSwitchover: handleSwitchoverSignal(request)
        case .here: answer(request, decision(on: command))
        }
    }

    private mutating func refuse(_ request: RequestID, _ reason: String) {
        answer(request, .refused(reason))
    }

    mutating func answer(_ request: RequestID, _ answer: CommandAnswer) {
        let isWaitedOut = requests.takeRepeated(request) && answer.verdict == .tryAgain
        if answer.verdict != .accepted, !isWaitedOut {
            record(.refused, .warning, "a command was not carried out: \(answer.reason ?? "no reason given")")
        }
        emit(.answer(request, answer))
    }

    /// Handles the command locally if this node is the Raft leader, and otherwise forwards it to the leader.
    mutating func ask(_ command: Command, _ request: RequestID) {
        if isLeader { return answer(request, handleLeaderCommand(command)) }
        guard let leader = raft.leader, !isForsaken, duplicates.original == nil, isMember(identity) else {
            let hint =
                "the cluster has no leader now: "
                + (noMajorityAdvice ?? "a failover starts automatically as soon as a majority of the voters "
                    + "can be reached; see `matriarch status`")
            return answer(request, .tryAgain(hint))
        }
        guard let id = requests.forward(request, until: now + .seconds(5)) else {
            return answer(
                request, .tryAgain("too many other commands are waiting for an answer; try again later"))
        }
        send(.command(id: id, command), to: .member(leader))
    }

    /// Forwards a command that acts on one member's Postgres, such as a restart, to that member. The member
    /// answers only when it has finished the work.
    private mutating func askMember(_ member: MemberID, _ command: Command, _ request: RequestID) {
        guard document?.member(member) != nil else { return refuse(request, "\(member) is not a member") }
        guard isReachable(member) else { return refuse(request, "\(member) is not reachable") }
        guard let id = requests.forward(request, until: workDeadline, worker: member) else {
            return answer(
                request, .tryAgain("too many other commands are waiting for an answer; try again later"))
        }
        send(.command(id: id, command), to: .member(member))
    }

    private var workDeadline: Instant {
        now + settings.stopTimeout + PendingRequests.RestartRequest.forwardTimeout
    }

    mutating func handleForwarded(
        _ command: Command, id: UInt64, from sender: Sender, on channel: InboundLinkID?
    ) {
        guard let channel else { return }
        if command.route == .member(me) { return handleRestart(.forwarded(id, channel)) }
        var verdict = CommandAnswer.tryAgain(
            "the command was forwarded to \(me), but \(me) is not the leader now. Repeat the command")
        if isLeader, command.route == .leader { verdict = handleLeaderCommand(command) }
        send(.commandAnswer(id: id, verdict), to: .channel(channel))
    }

    mutating func handleAnswer(_ verdict: CommandAnswer, id: UInt64) {
        if let request = requests.answered(id: id) { answer(request, verdict) }
    }

    /// Answers `tryAgain` for forwarded commands that have timed out. The timeout is extended while the
    /// member that executes a command reports progress.
    mutating func expireCommands() {
        for worker in requests.workers
        where isReachable(worker) && peers.report(of: worker)?.report.isProgressing == true {
            requests.wait(for: worker, until: workDeadline)
        }
        for request in requests.expire(at: now) {
            answer(
                request,
                .tryAgain("the member that the command was forwarded to did not answer in time"))
        }
    }

    private mutating func handleLeaderCommand(_ command: Command) -> CommandAnswer {
        var answer = decision(on: command)
        if answer.verdict == .accepted { answer.document = raft.hard.acceptedVersion }
        return answer
    }

    /// Checks whether the command is allowed now, starts it if so, and returns the answer for the operator.
    private mutating func decision(on command: Command) -> CommandAnswer {
        switch (command, document) {
        case (.stop, _): return beginShutdown()
        case _ where view.isReleased:
            var answer = CommandAnswer.refused(
                "the cluster is released from Matriarch's control, so this command is refused")
            answer.reasonCode = .released
            return answer
        case _ where view.refusesWrites && command.needsPrimary:
            return .refused("this command is refused, because it needs a primary: \(StandbySource.refusal)")
        case (.forceQuorum(let region, let missing, let consent), _):
            return handleForceQuorumCommand(in: region, without: missing, consent)
        case (_, nil): return .tryAgain("no cluster yet")
        case (.switchover(let target, let region, let dryRun, let reason), let document?):
            return handleSwitchoverCommand(to: target, movingTo: region, dryRun: dryRun, reason, document)
        case (.callOff, let document?): return handleAbortSwitchoverCommand(document)
        case (.forceFailover(let target, let consent), let document?):
            return handleForcedFailoverCommand(to: target, consent, document)
        case (.removeMember(let member), let document?): return handle(.remove, of: member, document)
        case (.promoteVoter(let member), let document?): return handle(.promoteVoter, of: member, document)
        case (.demoteVoter(let member), let document?): return handle(.demoteVoter, of: member, document)
        case (.pause(let length, let until), let document?):
            return handlePauseCommand(length, until, document)
        case (.resume, let document?): return handleResumeCommand(document)
        case (.configure(let change), let document?): return handleSettingsCommand(change, document)
        case (.secure(let change), let document?): return handleSecurityCommand(change, document)
        case (.backup(let change), let document?): return handleBackupCommand(change, document)
        case (.schedule(let change), let document?): return handleScheduleCommand(change, document)
        case (.release(let dryRun), let document?): return handleReleaseCommand(dryRun: dryRun, document)
        case (.upgrade(let request), let document?): return handleUpgradeCommand(request, document)
        case (.reinitialize(let member), let document?): return handle(.reinitialize, of: member, document)
        case (.promoteCluster(let dryRun, let force, let asCopy), let document?):
            return handlePromoteClusterCommand(dryRun: dryRun, force: force, asCopy: asCopy == true, document)
        case (.demoteCluster(let login, let dryRun), let document?):
            return handleDemoteClusterCommand(to: login, dryRun: dryRun, document)
        case (.signalSwitchover, _), (.restartPostgres, _):
            return .refused("this command can't be forwarded: run it on the node that it applies to")
        }
    }

    private mutating func handleSwitchoverSignal(_ request: RequestID) {
        if isLeader { return ask(.switchover(target: nil, dryRun: false, reason: "signal"), request) }
        let lacksData = store.data.state == .valid ? nil : store.data.state.unfitness
        if let unfit = unfitToTakeOver ?? lacksData {
            let reason = "\(me) can't take over: \(unfit.text)"
            return answer(request, unfit.code.isTemporary ? .tryAgain(reason) : .refused(reason))
        }
        ask(.switchover(target: me, dryRun: false, reason: "signal"), request)
    }
}
