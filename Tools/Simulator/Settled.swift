import Consensus
import Supervision

/// What "everything is well" means: one primary, everybody follows, clients get through at every node.
enum Settled {
    /// What is missing; nil when nothing is.
    static func complaint(in world: World) -> String? {
        let writable = world.machines.filter { $0.postgres.canAcknowledge }
        guard writable.count == 1, let primary = writable.first else {
            let leader = world.machines.first { $0.agent.node?.isLeader == true }
            let why = leader?.agent.node.map { ", \(leader?.id.name ?? ""): \($0.decision)" } ?? ""
            return "\(writable.count) nodes take writes\(why)"
        }
        guard let document = world.newestCommitted?.document, document.primary?.member == primary.id else {
            return "\(primary.id) takes writes and the document names another"
        }
        if let upgrade = document.upgrade, upgrade.phase.isUndecided || upgrade.phase.holdsClients {
            return upgrade.summary
        }
        for machine in world.machines where machine !== primary && !machine.isForeign && !machine.isSource {
            guard machine.hardware.isAlive else { continue }
            guard machine.agent.process.isRunning else { return "the agent of \(machine.id) does not run" }
            if document.wasRemoved(machine.agent.sender) {
                if machine.postgres.isAlive { return "\(machine.id) was removed and its Postgres runs" }
                continue
            }
            if machine.isRolledBack { return "\(machine.id) goes on with a state that was put back" }
            if holdsUnknownUpgrade(machine, document, world) { continue }
            guard document.member(machine.id) != nil else { return "\(machine.id) is not a member" }
            if machine.settings.member.kind == .witness { continue }
            guard world.isFollowing(machine) else {
                return "\(machine.id) does not follow: \(machine.agent.node.map { "\($0.decision)" } ?? "")"
            }
        }
        for machine in world.machines
        where document.instance(of: machine.id) == machine.settings.member.instance
            && machine.agent.process.isRunning
        {
            guard case .primary(_, let host, _, let until) = machine.route, machine.now < until,
                world.machine(at: host) === primary
            else { return "clients do not get through at \(machine.id)" }
            if machine.proxy.hold != nil { return "the proxy of \(machine.id) holds its sessions" }
        }
        return uncounted(document, primary, in: world) ?? unfinished(document, in: world)
    }

    /// A change of the cluster's security that all members could have taken, and that has not ended.
    private static func unfinished(_ document: ClusterDocument, in world: World) -> String? {
        guard let security = document.security,
            document.members.allSatisfy({ world.machine($0.id)?.agent.process.isRunning == true })
        else { return nil }
        if !security.behind.isEmpty { return "the former secret is still valid for \(security.behind)" }
        if !security.formerReplicationPasswords.isEmpty { return "former passwords are still kept" }
        return security.isTLSInForce == security.wantsTLS ? nil : "TLS is still \(security.tls)"
    }

    /// Whether a standby is near enough to count; one that receives slower than the primary writes never is.
    private static func isCaughtUp(_ machine: Machine?, with primary: Machine) -> Bool {
        guard let machine, machine !== primary else { return machine != nil }
        guard let sender = primary.postgres.server?.senders[machine.index], sender.isStreaming else {
            return false
        }
        return sender.flushed.behind(primary.postgres.position.lsn) <= 1 << 20
    }

    private static func mayBeSynchronous(_ machine: Machine, of primary: Machine) -> Bool {
        let member = machine.settings.member
        let regions = [primary.settings.member.region] + primary.settings.synchronousRegions
        return regions.contains(member.region) && !member.neverLeads && !member.tags.contains("nosync")
            && isCaughtUp(machine, with: primary)
    }

    /// A standby that an acknowledged write should count on, and does not.
    private static func uncounted(
        _ document: ClusterDocument, _ primary: Machine, in world: World
    ) -> String? {
        let durability = document.durability
        guard durability.mode != .off else { return nil }
        if durability.isJoint { return "the durability set is in the middle of a change" }
        let able = document.voters.current.compactMap { document.member($0) }.filter { member in
            member.kind == .data && !member.neverLeads && member.region == document.primaryRegion
                && isCaughtUp(world.machine(member.id), with: primary)
        }.map(\.id)
        guard durability.isQuorum else {
            let hasSuccessor =
                able.contains { $0 != primary.id } && document.voters.isMajority { $0 != primary.id }
            return hasSuccessor ? "a standby could take over, and the mode is still auto" : nil
        }
        func isNear(_ id: MemberID) -> Bool {
            let member = world.machine(id)?.settings.member
            return member?.zone == primary.settings.member.zone
                && member?.region == primary.settings.member.region
        }
        // A standby of another zone is synchronous without a vote too, and another region is another zone.
        let machines = document.members.compactMap { world.machine($0.id) }
        let isSpread =
            machines.contains { $0.settings.member.zone != nil }
            && machines.contains { !isNear($0.id) && mayBeSynchronous($0, of: primary) }
        if isSpread, durability.target.members.count(where: isNear) > durability.target.acknowledgements {
            return "commits may stay in one zone"
        }
        let missing = able.filter { !durability.target.members.contains($0) && !(isSpread && isNear($0)) }
        if !missing.isEmpty { return "\(missing) hold valid data and do not count" }
        return primary.postgres.server?.waiters.isEmpty == false && durability.current.members == [primary.id]
            ? "a primary without copies makes clients wait" : nil
    }

    /// A quorum was forced on a member that had missed a major upgrade. The upgraded data is foreign to the
    /// new generation, so its machine stays out until an operator moves that data away.
    private static func holdsUnknownUpgrade(_ machine: Machine, _ document: ClusterDocument, _ world: World)
        -> Bool
    {
        guard document.generation > 0, document.member(machine.id) == nil,
            let system = machine.postgres.directory?.systemIdentifier, world.upgraded[system] != nil
        else { return false }
        return system != document.systemIdentifier && document.upgrade?.systems.contains(system) != true
    }
}

extension World {
    /// Streaming from the node that takes writes, or from one that does, under the name that only a valid
    /// standby bears.
    func isFollowing(_ machine: Machine) -> Bool {
        var next = machine
        // Two that stream from each other would never end.
        for _ in network.machines {
            guard let receiver = next.postgres.server?.receiver, next.agent.node?.dataState == .valid,
                !receiver.name.hasPrefix("matriarch-join")
            else { return false }
            next = network.machines[receiver.source]
            if next.postgres.canAcknowledge { return true }
        }
        return false
    }
}
