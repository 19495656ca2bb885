import Consensus
import Supervision

/// I19: nobody votes against its own promise, nor in the time after a boot when it can't know what it
/// promised, unless every voter has answered its roll call. Only a machine on which nothing runs answers.
struct VoteChecker: Checker {
    let name = "I19 votes and promises"
    let sights: [Sight] = [.message, .write, .step]
    private var newestReleased: Term = 0
    private var registerAtBoot: [MemberID: (life: Int, instance: StateDirectoryID, lease: Duration?)] = [:]
    /// The newest term in which each voted.
    private var voted: [MemberID: Term] = [:]
    /// The members that have answered the roll call, for each start of an agent.
    private var answered: [BootNonce: Set<MemberID>] = [:]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .delivered(_, let letter, let from):
            guard let word = letter.envelope.rollCall, word.accepted != nil else { return nil }
            answered[word.caller, default: []].insert(from.id)
            return nil
        case .sent(let machine, let envelope, _):
            if envelope.envelope.rollCall?.accepted != nil { return judgeAnswer(of: machine) }
            switch envelope.body {
            case .consensus(.timeoutNow(let message)): newestReleased = max(newestReleased, message.term)
            case .consensus(.release(let term)): newestReleased = max(newestReleased, term)
            default: break
            }
            return nil
        case .persisting(let machine, let state):
            // Judged when it is decided: the answer may leave much later, and counts for nothing then.
            let term = state.hard.term
            guard let vote = state.hard.votedFor, voted[machine.id] != term else { return nil }
            voted[machine.id] = term
            return judge(machine, for: vote.candidate, term, world)
        case .stepped(let machine):
            if registerAtBoot[machine.id]?.life != machine.hardware.life { remember(machine) }
            return nil
        default: return nil
        }
    }

    /// The longest lease that a promise forgotten in the crash may have been given for. It was given to a
    /// leader, whose term was on disk before the answer: a voter that knows of no term has promised nothing.
    private mutating func remember(_ machine: Machine) {
        let hard = machine.agent.durable.hard
        let leases = [hard.accepted, hard.committed].compactMap { $0?.document.lease }
        let longest = hard.term == 0 ? nil : leases.max()
        registerAtBoot[machine.id] = (machine.hardware.life, machine.agent.durable.instance, longest)
        // A state that was put back brings its old vote along.
        voted[machine.id] = hard.votedFor == nil ? nil : hard.term
    }

    private func judgeAnswer(of machine: Machine) -> String? {
        let isBusy =
            machine.agent.node?.isLeader == true || machine.agent.promise != nil
            || machine.guardian.epoch != nil
            || machine.postgres.mightAcknowledge || machine.postgres.server?.receiver != nil
        return isBusy ? "\(machine.id) answers a roll call though it has taken part since its boot" : nil
    }

    private func hasHeardAll(_ machine: Machine) -> Bool {
        guard let voters = machine.agent.node?.document?.voters.all else { return false }
        return voters.allSatisfy { $0 == machine.id || answered[machine.agent.nonce]?.contains($0) == true }
    }

    private func judge(
        _ machine: Machine, for candidate: MemberID, _ term: Term, _ world: World
    ) -> String? {
        let now = machine.now
        // A new instance has promised nothing. The one before it lost its vote by a commit of voters who kept
        // their promises, and they include a voter of every lease that counted its promise. A voter that has
        // promised since the boot did so to a leader whose election has proved the same.
        if candidate != machine.id, machine.agent.promise == nil, let booted = registerAtBoot[machine.id],
            let lease = booted.lease, booted.instance == machine.agent.durable.instance,
            !hasHeardAll(machine),
            now < SimulatedClock.firstInstant + Timings(lease: lease).promise
        {
            return "\(machine.id) votes for \(candidate) too soon after its boot"
        }
        guard let promise = machine.agent.promise, now < promise.until, promise.term > newestReleased else {
            return nil
        }
        let instance = world.machine(candidate)?.agent.durable.instance
        let isPromised = promise.leader == candidate && promise.instance == instance
        if isPromised { return nil }
        return
            "\(machine.id) votes for \(candidate) in term \(term) inside its promise to \(promise.leader)"
    }
}
