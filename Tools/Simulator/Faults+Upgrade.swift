import Consensus
import Supervision

/// What an operator does about major versions.
extension Faults {
    private static let losses: [Options.Fault] = [
        .killAgent, .killPostmaster, .killGuard, .crashMachine, .crashEverything, .pauseAgent, .isolate,
        .stop,
    ]

    /// Begins an upgrade, or ends the one that is switched. Mostly something is lost on the way, and
    /// sometimes the operator cancels.
    func upgrade() {
        guard let asked = world.machines.randomElement(using: &random), asked.agent.process.isAlive,
            let document = world.newestCommitted?.document
        else { return }
        var request = UpgradeRequest.begin(
            major: (document.upgrade?.to ?? 15) + 1, programs: nil, dryRun: false)
        if document.upgrade?.phase == .switched {
            request = random.chance(0.5) ? .finish(dryRun: false) : .rollBack(dryRun: false)
        }
        world.ask(.upgrade(request: request), of: asked)
        if random.chance(0.15) {
            later(random.duration(upTo: .seconds(4))) { [self] in
                if asked.agent.process.isAlive { world.ask(.upgrade(request: .cancel), of: asked) }
            }
        }
        guard random.chance(0.6), let loss = Self.losses.randomElement(using: &random) else { return }
        later(random.duration(upTo: random.chance(0.3) ? .milliseconds(300) : .seconds(4))) { [self] in
            if world.troubles { bring(loss) }
        }
    }

    /// When the troubles are over, the operator finishes what is switched.
    func finishUpgrades() {
        later(.seconds(3)) { [self] in
            if !world.troubles, world.newestCommitted?.document.upgrade?.phase == .switched {
                for machine in world.machines where machine.agent.process.isAlive {
                    world.ask(.upgrade(request: .finish(dryRun: false)), of: machine)
                }
            }
            finishUpgrades()
        }
    }
}
