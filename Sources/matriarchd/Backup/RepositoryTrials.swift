import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// Runs the steps of a `RepositoryTrial` on this member and on others.
final class RepositoryTrials {
    struct Results {
        /// By member, sorted. The outcome is nil where no answer came.
        let outcomes: [(member: String, outcome: RepositoryTrial.Outcome?)]

        func members(_ fits: (RepositoryTrial.Outcome) -> Bool) -> [String] {
            outcomes.filter { $0.outcome.map(fits) == true }.map(\.member)
        }

        /// The first failure, with all the members that have it.
        var refusal: (code: ExitCode, reason: String)? {
            if let failure = outcomes.lazy.compactMap(\.outcome?.failure).first {
                return (
                    .refused, "on \(members { $0.failure == failure }.joined(separator: ", ")): \(failure)"
                )
            }
            return outcomes.first { $0.outcome == nil }.map {
                (.tryAgain, "\($0.member) does not answer, or its agent is older than 0.3")
            }
        }
    }

    /// The limit of threads, which a repository that hangs keeps for good.
    private static let mostAtOnce = 8

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    private var running = 0

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
    }

    func run(
        _ step: RepositoryTrial.Step, of trial: RepositoryTrial, on members: [MemberID],
        _ done: @escaping (Results) -> Void
    ) {
        var trial = trial
        trial.step = step
        let me = node.settings.member.id
        var told: [MemberID: RepositoryTrial.Outcome] = [:]
        var partsLeft = members.contains(me) ? 2 : 1
        let partEnded = {
            partsLeft -= 1
            if partsLeft == 0 { done(Results(outcomes: members.sorted().map { ($0.name, told[$0]) })) }
        }
        if members.contains(me) {
            work(trial) {
                told[me] = $0
                partEnded()
            }
        }
        let matter = (try? ControlCall.json(trial)).map { String(decoding: $0, as: UTF8.self) }
        peers.ask(.repository, about: matter, only: members, within: step.limit + .seconds(2)) { answers, _ in
            for answer in answers {
                told[answer.member] = try? JSONDecoder().decode(
                    RepositoryTrial.Outcome.self, from: Data(answer.text.utf8))
            }
            partEnded()
        }
    }

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {
        guard let trial = try? JSONDecoder().decode(RepositoryTrial.self, from: Data(matter.utf8)) else {
            return
        }
        work(trial) { outcome in
            if let json = try? ControlCall.json(outcome) { say(String(decoding: json, as: UTF8.self)) }
        }
    }

    /// Runs a step on a short-lived thread.
    private func work(_ trial: RepositoryTrial, _ done: @escaping (RepositoryTrial.Outcome) -> Void) {
        guard running < Self.mostAtOnce else {
            return done(.init(failure: "\(Self.mostAtOnce) earlier tests of a repository have not ended"))
        }
        let instance = node.configuration.postgresInstance
        let limit = trial.step.limit
        do {
            let worker = try WorkerThread(name: "repository", loop: loop, capacity: 2)
            defer { worker.stop(join: false) }
            try worker.submit({ trial.run(on: instance) }, until: BootClock.now() + limit.nanoseconds) {
                done($0 ?? .init(failure: "the test did not end within \(limit.milliseconds / 1000) s"))
            }
            // The thread counts until it gets here, however long after the timeout that is.
            try worker.submit({}, then: { [weak self] in self?.running -= 1 })
            running += 1
        } catch { done(.init(failure: "\(error)")) }
    }
}
