import Consensus
import Supervision

extension DataLossConsent {
    static let simulated = DataLossConsent(by: "somebody", at: 0)
}

/// What operators and clouds do to the members: removal, votes, machines that are replaced or get another
/// address.
extension Faults {
    /// Fewer members than this are left alone: most of the other troubles need somebody to befall.
    private static let fewestMembers = 3

    func changeMembers(_ fault: Options.Fault) {
        guard let asked = world.machines.randomElement(using: &random),
            let victim = world.machines.randomElement(using: &random), asked.agent.process.isAlive
        else { return }
        switch fault {
        case .removeMember:
            guard let document = world.newestCommitted?.document,
                document.members.count > Faults.fewestMembers
            else { return }
            world.ask(.removeMember(victim.id), of: asked)
            later(spell() + world.options.lease * 4) { [self] in letBack(victim) }
        case .changeVote:
            let command = random.chance(0.5) ? Command.promoteVoter(victim.id) : .demoteVoter(victim.id)
            world.ask(command, of: asked)
        case .reinitialize: world.ask(.reinitialize(victim.id), of: asked)
        case .restartPostgres: world.ask(.restartPostgres(victim.id), of: asked)
        case .pauseCluster:
            let length = random.chance(0.5) ? spell().milliseconds : nil
            world.ask(.pause(milliseconds: length, until: nil), of: asked)
            later(spell()) { [self] in resumeCluster() }
        case .switchoverToSpare: switchoverToSpare(asked)
        case .forceFailover:
            let target = random.chance(0.5) ? victim.id : nil
            world.ask(.forceFailover(target: target, .simulated), of: asked)
        case .forceQuorum:
            let region = random.chance(0.3) ? victim.settings.member.region : nil
            world.ask(.forceQuorum(region: region, missing: nil, .simulated), of: asked)
        case .moveRegion: moveRegion(asked)
        case .changeSettings: world.ask(.configure(otherSettings()), of: asked)
        case .replaceMachine:
            // A new machine at an address that is not on record is a stranger: a person removes the old one.
            // Nor does a member hear a candidate while its own address is wrong everywhere.
            if canBeSpared(victim), world.machines.allSatisfy(isWhereRecorded) { victim.replace() }
        default:
            // Someone whose address is wrong everywhere can't be heard by candidates for a while.
            // A sole voter leads from there; but one that must hear of frozen standbys can't, at an address
            // nobody knows yet (protocol: Joining and voters).
            let document = world.newestCommitted?.document
            // Nor can a voter that may have just lent its vote: then another member must hear it, too.
            let leadsAlone =
                document?.voters.all == [victim.id] && document?.durability.isQuorum == false
                && document?.switchover == nil
            guard canBeSpared(victim) || leadsAlone else { return }
            // Two members that moved at once can't find each other: an operator must repair `peers`.
            guard world.machines.allSatisfy(isWhereRecorded) else { return }
            moves += 1
            victim.move(to: "\(victim.id.name)\(moves).herd")
        }
    }

    /// Half of the time somebody is lost while the change is under way.
    func changeSecurity() {
        guard let asked = world.machines.randomElement(using: &random), asked.agent.process.isAlive,
            let precaution = World.Precaution.allCases.randomElement(using: &random)
        else { return }
        world.take(precaution, at: asked)
        guard random.chance(0.5) else { return }
        later(random.duration(upTo: random.chance(0.5) ? .milliseconds(60) : .seconds(2))) { [self] in
            let lost = victim()
            if world.troubles, lost.hardware.isRunning { crash(lost) }
        }
    }

    func handOutSecret() {
        later(.seconds(5)) { [self] in
            world.handOutSecret()
            handOutSecret()
        }
    }

    /// A lease no longer than the world was made for, and which writes survive.
    private func otherSettings() -> SettingsChange {
        var change = SettingsChange()
        if random.chance(0.7) {
            let leases = [world.options.lease, max(.seconds(1), world.options.lease / 5)]
            change.leaseMilliseconds = leases.randomElement(using: &random)?.milliseconds
        }
        if random.chance(0.5) {
            let modes: [SyncQuorum.Mode] = [.off, .automatic, .quorum, .quorumStrict]
            change.mode = modes.randomElement(using: &random)
        }
        return change
    }

    /// To a member that has no vote, if there is one; half of the time it is lost on the way.
    private func switchoverToSpare(_ asked: Machine) {
        guard let document = world.newestCommitted?.document else { return }
        let spares = world.machines.filter { machine in
            document.member(machine.id)?.neverLeads == false && !document.voters.contains(machine.id)
        }
        guard let spare = spares.randomElement(using: &random) else { return }
        world.ask(.switchover(target: spare.id, dryRun: false, reason: "command"), of: asked)
        guard random.chance(0.5) else { return }
        later(random.duration(upTo: .milliseconds(800))) { [self] in
            guard world.troubles, spare.hardware.isRunning else { return }
            crash(spare)
        }
    }

    /// To the other region; half of the time somebody or the link between them is lost on the way.
    private func moveRegion(_ asked: Machine) {
        guard let document = world.newestCommitted?.document,
            let region = document.members.map(\.region).first(where: { $0 != document.primaryRegion })
        else { return }
        world.ask(.switchover(target: nil, region: region, dryRun: false, reason: "command"), of: asked)
        guard random.chance(0.5) else { return }
        let isLinkLost = random.chance(0.4)
        later(random.duration(upTo: .seconds(2))) { [self] in
            guard world.troubles else { return }
            if isLinkLost { return cut(pairs(of: world.machines.filter { $0.isIn(region) }, both: true)) }
            let lost = victim()
            if lost.hardware.isRunning { crash(lost) }
        }
    }

    func isWhereRecorded(_ machine: Machine) -> Bool {
        guard let record = world.newestCommitted?.document.member(machine.id) else { return true }
        return record.address == machine.settings.member.address
    }

    /// Asks everybody until somebody has done it.
    func resumeCluster() {
        guard world.newestCommitted?.document.pause != nil else { return }
        for machine in world.machines where machine.agent.process.isAlive { world.ask(.resume, of: machine) }
        later(.seconds(2)) { [self] in resumeCluster() }
    }

    /// Now and then an operator lets back the members that were removed as dead and are up again.
    func letBackTheDead() {
        later(.seconds(15)) { [self] in
            for machine in world.machines where machine.agent.process.isRunning { letBack(machine) }
            if world.troubles { letBackTheDead() }
        }
    }

    /// A member that was removed comes back the way the manual says: with nothing of what it was.
    private func letBack(_ machine: Machine) {
        guard let document = world.newestCommitted?.document, document.wasRemoved(machine.agent.sender),
            world.troubles
        else { return }
        machine.replace()
    }

    /// Its state or its address may change, and the cluster can still go on: everything is well, it is not
    /// the primary, and without it the voters have a majority.
    private func canBeSpared(_ machine: Machine) -> Bool {
        guard Settled.complaint(in: world) == nil, let document = world.newestCommitted?.document,
            document.primary?.member != machine.id, document.switchover == nil, document.loan == nil,
            document.instance(of: machine.id) == machine.settings.member.instance,
            // A member whose state was put back does not count, even if it is down and not found out yet.
            !world.machines.contains(where: \.isRolledBack)
        else { return false }
        return document.voters.isMajority { $0 != machine.id }
    }
}
