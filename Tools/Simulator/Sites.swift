import Consensus
import Supervision

/// What an operator can do to one of two sites.
extension World {
    /// Adds a second site, which is created as a standby cluster of this one.
    func addSecondSite(members: Int, alsoJudgedBy checkers: [any Checker] = []) -> World {
        var other = options
        (other.members, other.witness) = (members, options.witness && members > 2)
        let site = World(
            seed: seed ^ 0x4641_5221, options: other, trace: trace, checkers: Checkers.all() + checkers,
            beside: self, domain: "far")
        for machine in site.machines {
            machine.setSource(login)
            machine.boot()
        }
        return site
    }

    /// How the other site logs in at this one.
    var login: SourceConnectionSettings {
        let hosts = machines.filter { $0.settings.member.kind == .data }.map {
            SourceConnectionSettings.Host(address: $0.address, port: $0.settings.member.postgresPort)
        }
        return SourceConnectionSettings(hosts: hosts, role: "site", password: "s")
    }

    /// The machine whose port 5432 is open, and whose Postgres acknowledges writes.
    var openPrimary: Machine? {
        machines.first {
            $0.postgres.canAcknowledge && $0.agent.process.isRunning && $0.agent.node?.servedEpoch != nil
        }
    }

    /// Repeats the command until it is accepted or refused, as the command line does.
    ///
    /// - Parameter done: gets nil when the command has timed out.
    func insist(
        on command: Command, until deadline: WorldTime? = nil, _ done: @escaping (CommandAnswer?) -> Void
    ) {
        let deadline = deadline ?? now + .seconds(30)
        guard now < deadline,
            let asked = machines.filter(\.agent.process.isRunning).randomElement(using: &random)
        else { return done(nil) }
        var isAnswered = false
        func take(_ answer: CommandAnswer?) {
            guard !isAnswered else { return }
            isAnswered = true
            if let answer, answer.verdict != .tryAgain { return done(answer) }
            schedule.add(after: .milliseconds(150), for: nil) { [self] in
                insist(on: command, until: deadline, done)
            }
        }
        ask(command, of: asked, take)
        schedule.add(after: .seconds(6), for: nil) { take(nil) }
    }

    /// Stops the agents one after the other, the primary's last, so that it hands over to nobody.
    func shutDown(_ done: @escaping () -> Void) {
        let running = machines.filter(\.agent.process.isAlive)
        guard let next = running.first(where: { !$0.postgres.isWritable }) ?? running.first else {
            return done()
        }
        ask(.stop, of: next)
        schedule.add(after: .seconds(2), for: nil) { [self] in troubles ? shutDown(done) : done() }
    }

    /// What keeps this site from being a healthy standby cluster of `source`; nil when nothing does.
    func complaint(following source: World) -> String? {
        for machine in machines where machine.settings.member.kind == .data {
            guard isFollowing(machine), let own = machine.postgres.directory?.log,
                let theirs = source.openPrimary?.postgres.directory?.log, wal.contains(own, in: theirs)
            else {
                return
                    "\(machine.label) does not follow: \(machine.agent.node.map { "\($0.decision)" } ?? "")"
            }
        }
        return nil
    }
}
