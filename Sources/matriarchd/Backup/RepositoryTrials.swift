import Backup
import Consensus
import Control
import Platform

/// Runs the steps of a test of a backup repository (`RepositoryAccessTest`) on this member and on other
/// members.
final class RepositoryTrials {
    /// The members' results for one step of the test.
    struct Results {
        /// Each member's result, sorted by member name. `outcome` is nil if the member did not answer.
        let outcomes: [(member: String, outcome: RepositoryAccessTest.Outcome?)]

        func members(_ fits: (RepositoryAccessTest.Outcome) -> Bool) -> [String] {
            outcomes.filter { $0.outcome.map(fits) == true }.map(\.member)
        }

        /// The exit code and message for the first failure, naming all members that had the same failure. A
        /// missing answer counts as a temporary failure. The value is nil if all members succeeded.
        var refusal: (code: ExitCode, reason: String)? {
            if let failure = outcomes.lazy.compactMap(\.outcome?.failure).first {
                return (
                    .refused, "on \(members { $0.failure == failure }.joined(separator: ", ")): \(failure)"
                )
            }
            return outcomes.first { $0.outcome == nil }.map {
                (.tryAgain, "\($0.member) does not answer")
            }
        }
    }

    private let peers: PeerRequestDispatcher

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        self.peers = peers
        let limit = BackgroundJob.ConcurrencyLimit(8)
        peers.serve(PeerRequests.repository) { trial, reply in
            let instance = node.configuration.postgresInstance
            BackgroundJob("repository test", on: loop).run(within: trial.step.limit, limit: limit) {
                trial.run(on: instance)
            } then: {
                reply($0.get { .init(failure: "\($0)") })
            }
        }
    }

    func run(
        _ step: RepositoryAccessTest.Step, of trial: RepositoryAccessTest, on members: [MemberID],
        _ done: @escaping (Results) -> Void
    ) {
        var trial = trial
        trial.step = step
        peers.askAll(members, PeerRequests.repository, trial, within: step.limit + .seconds(2)) { answers in
            done(Results(outcomes: members.sorted().map { ($0.name, answers[$0]) }))
        }
    }
}
