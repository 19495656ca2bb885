import Consensus

// A primary whose Postgres answers may still be useless to its clients. This file hands the role to another
// member if, and only if, that member is known not to have the same fault (docs/internals/resources.md).

extension Rule {
    static let impairedFence = Rule(
        name: "impaired-fence",
        why: "Clients can't work with this primary, and another member does not have its fault, so Postgres "
            + "is stopped.",
        applies: { $0.mustStopImpairedPrimary },
        action: { node in
            guard let (fault, successor) = node.handover else { return .wait(nil) }
            // With asynchronous replication only a clean shutdown sends the last commits to the standbys.
            // The guard completes that shutdown even if the agent dies.
            if fault.kind == .agentCrashes, node.document?.durability.isQuorum != true {
                return .update { $0.shutDownImpairedPrimary("\(fault.text); \(successor) takes over") }
            }
            return .kill("\(fault.text); \(successor) takes over")
        })

    static let impairedRelease = Rule(
        name: "impaired-release",
        why:
            "This former primary still has its fault, so it passes the leadership to a member that does not.",
        applies: { $0.mustReleaseAsImpaired },
        action: { node in
            guard let (fault, successor) = node.handover else { return .wait(nil) }
            return .release(to: successor, "\(node.me) passes the leadership to \(successor): \(fault.text)")
        })

    static let impairedSwitchover = Rule(
        name: "impaired-switchover",
        why: "This primary's disk is full or its network drops large packets, so it switches over to a "
            + "member without that fault.",
        applies: { $0.mustSwitchOverAsImpaired },
        action: { node in
            guard let (fault, successor) = node.handover else { return .wait(nil) }
            return .featureStep { $0.switchOver(to: successor, because: fault) }
        })
}

/// A fault of the primary's machine that keeps clients from working, although Postgres does not hang.
private struct Impairment {
    enum Kind {
        case agentCrashes, packetLoss, fullDisk
        /// A new primary can't be prepared for clients, because it refuses every login for lack of a
        /// resource.
        case noLogins
    }

    let kind: Kind
    let text: String
}

extension Node {
    /// The minimum time between two switchovers that the agent starts because of an impairment.
    private static let switchoverRetry = Duration.seconds(60)

    private var impairment: Impairment? {
        if let loop = crashes.rapidLoop(of: .agent, at: now) {
            return Impairment(kind: .agentCrashes, text: Crash.Program.agent.describe(loop))
        }
        if let loss = lossOfLargePackets { return Impairment(kind: .packetLoss, text: loss) }
        if leadership?.primary.openedAt == nil, !writesUnderPreviousEpoch,
            jobs.failure(of: .configure) != nil, isTooShortForLogins(me)
        {
            return Impairment(
                kind: .noLogins, text: stabilityFault?.reason ?? "Postgres refuses new sessions")
        }
        guard let disk = document?.fullDisk, disk.member == me else { return nil }
        return Impairment(kind: .fullDisk, text: "\(disk), and the standbys' disks have room")
    }

    /// The fault of this member, which is the primary on record, and the member that would serve better. It
    /// is nil if there is no such fault or no such member, and while no member may be promoted.
    fileprivate var handover: (fault: Impairment, successor: MemberID)? {
        guard isLeader, isPrimaryOnRecord, let fault = impairment, let document, hasOpenLineage, !isPaused,
            !isStopping, !view.refusesWrites, !view.isReleased, !document.isUpgradeUndecided
        else { return nil }
        let able = fault.kind == .fullDisk ? roomierSuccessors : substitutes(for: fault.kind, document)
        // A member that is not ready for another reason still serves better than this one, unless it would do
        // harm.
        let better = able.filter { isStable($0) && grade(of: $0) >= .notReady }
        return better.max { merit(of: $0) < merit(of: $1) }.map { (fault, $0) }
    }

    /// Returns the members that could take over without this member's help.
    private func substitutes(for kind: Impairment.Kind, _ document: ClusterDocument) -> [MemberID] {
        guard othersAreMajority else { return [] }
        let isQuorum = document.durability.isQuorum
        // A clean shutdown sends the last commits only to a standby that streams.
        let mustStream = !isQuorum && kind == .agentCrashes && fence.isPostgresAlive
        let able = document.members.filter { member in
            // With synchronous replication, the WAL that is stuck on this member was never acknowledged.
            refusal(of: member.id, unlessStreaming: mustStream, ignoringLag: isQuorum) == nil
                && (kind != .packetLoss || exchangesLargePackets(member.id))
        }
        return able.map(\.id).sorted { document.isBefore($0, $1) }
    }

    /// Whether no WAL reaches the standbys because large packets are lost.
    private var isWALStuck: Bool {
        let hasWaited = writesStalledAt.map { now - $0 >= WriteProbeState.validity } ?? false
        return hasWaited
            || postgres.state == .primary && document?.voters.all.contains(where: isConnected) != true
    }

    /// Returns whether `fault` justifies a failover, and not only a switchover. With asynchronous
    /// replication, the standbys may lack WAL that they could not stream from here.
    private func justifiesFailover(_ fault: Impairment) -> Bool {
        switch fault.kind {
        case .agentCrashes: true
        case .packetLoss, .noLogins: document?.durability.isQuorum == true || settings.hangFailover
        case .fullDisk: false
        }
    }

    fileprivate var mustStopImpairedPrimary: Bool {
        guard fence.armedEpoch != nil, fence.isPostgresAlive, let fault = handover?.fault,
            justifiesFailover(fault),
            !switchover.isClosed, jobs.foreground?.order.kind != .stop, postgres.report?.isStopping != true
        else { return false }
        if fault.kind == .packetLoss { return isOpen && isWALStuck }
        guard fault.kind == .agentCrashes, document?.durability.isQuorum != true else { return true }
        return jobs.foreground == nil && postgres.state == .primary && mayTry(.stop)
    }

    fileprivate var mustReleaseAsImpaired: Bool {
        guard fence.armedEpoch == nil, let (fault, successor) = handover, justifiesFailover(fault), isFenced,
            !switchover.isRunning, jobs.foreground == nil
        else { return false }
        // The successor passes the leadership back if it can't be promoted. This member then keeps it.
        return !failover.wasTransferred(to: successor, within: raft.timings.lease * 10, at: now)
    }

    fileprivate var mustSwitchOverAsImpaired: Bool {
        guard let (fault, successor) = handover, mayOfferSwitchover, refusal(of: successor) == nil,
            switchover.offeredAt.map({ now - $0 >= Node.switchoverRetry }) ?? true
        else { return false }
        // With asynchronous replication, a switchover loses nothing only if the last WAL gets through.
        let sendsWAL = pathCheck(from: me, to: successor).map { $0.lostBytes == nil } ?? false
        return fault.kind != .packetLoss || sendsWAL || document?.durability.isQuorum == true
    }

    fileprivate mutating func switchOver(to successor: MemberID, because fault: Impairment) -> Bool {
        guard var document else { return false }
        document.switchover = SwitchoverIntent(
            target: successor, from: me, term: raft.term, reason: "impaired")
        switchover.offered(at: now)
        record(.switchover, .notice, "switching over from \(me) to \(successor), because \(fault.text)")
        return propose(document, "")
    }

    fileprivate mutating func shutDownImpairedPrimary(_ reason: String) {
        record(.fenced, .warning, "stopping Postgres on \(me): \(reason)")
        start(.stop(bound: settings.stopTimeout))
    }

    /// Notes whether this primary is about to hand over, before the rules are evaluated.
    mutating func watchImpairment() {
        health.observe(isHandoverDue: handover.map { justifiesFailover($0.fault) } ?? false)
    }

    /// The readiness fault of a member that would make a poor primary, because of a restart loop or a
    /// shortage. The fault outlasts a shortage by some seconds. If all members recover together, the first to
    /// recover therefore does not take over from a primary that is about to recover too.
    var stabilityFault: ReadinessFault? {
        let short = shortages.current(at: now).first { ![.sharedMemory, .ports].contains($0.resource) }
        var fault =
            restartFault
            ?? short.map { ReadinessFault(.stability, $0.symptom, remedy: $0.resource.remedy(on: me)) }
        fault?.reasonCode = .temporary
        return fault
    }

    func isStable(_ member: MemberID) -> Bool {
        peers.report(of: member)?.report.notReady?.contains { $0.isOf(.stability) } != true
    }
}
