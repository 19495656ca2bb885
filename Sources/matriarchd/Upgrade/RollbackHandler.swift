import Consensus
import Control
import Platform
import Postgres
import Supervision

/// Handles `matriarch upgrade rollback`. A rollback promotes the reserve, which is the standby that was kept
/// stopped on the old Postgres version.
///
/// Before anything is stopped, the reserve tests the cluster's current settings and access rules with the old
/// version. The test is needed because those settings may have changed while the reserve was down.
final class RollbackHandler: PeerService {
    private static let trialTimeout = Duration.seconds(12)

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.rollback) { [unowned self] _, reply in test(reply) }
    }

    func handle(_ call: ControlCall) {
        request(dryRun: true, for: call) { [self] plan in
            guard plan.verdict == .accepted, let reserve = plan.target else { return call.conclude(plan) }
            ask(reserve) { [self] trial in
                if let why = trial.refusal {
                    return call.fail(
                        .refused,
                        "\(reserve) can't become the primary for the rollback, so nothing was changed: \(why)"
                    )
                }
                if let why = trial.obstacle {
                    return call.fail(
                        .tryAgain,
                        "nothing was rolled back, because \(reserve) could not test "
                            + "whether its Postgres would start: \(why)")
                }
                if call.arguments[.dryRun] != nil { return call.conclude(plan) }
                request(dryRun: false, for: call, call.conclude)
            }
        }
    }

    /// Submits the rollback, and retries for a few seconds while the answer is `tryAgain`. Right after an
    /// upgrade, the Raft leader must first commit changes of its own.
    private func request(
        dryRun: Bool, for call: ControlCall, triesLeft: Int = 8, _ done: @escaping (CommandAnswer) -> Void
    ) {
        call.request(.upgrade(request: .rollBack(dryRun: dryRun))) { [self] answer in
            guard answer.verdict == .tryAgain, triesLeft > 0 else { return done(answer) }
            loop.after(.milliseconds(500)) {
                self.request(dryRun: dryRun, for: call, triesLeft: triesLeft - 1, done)
            }
        }
    }

    private func ask(_ reserve: MemberID, _ done: @escaping (SettingsTestResult) -> Void) {
        peers.ask(reserve, PeerRequests.rollback, "", within: Self.trialTimeout + .seconds(1)) {
            done($0 ?? Self.untried("its agent does not answer"))
        }
    }

    /// Runs on the reserve, and tests whether its Postgres would start with the cluster's current settings
    /// and access rules.
    private func test(_ done: @escaping (SettingsTestResult) -> Void) {
        guard let document = node.document else {
            return done(Self.untried("its agent has not joined the cluster yet. See `matriarch status`"))
        }
        let (instance, time) = (node.configuration.postgresInstance, Self.trialTimeout)
        let (settings, access) = (document.postgresSettings, document.wantedAccess)
        BackgroundJob("rollback", on: loop).run({
            instance.trialOfStart(with: settings, access, within: time)
        }) {
            done($0.get { Self.untried("\($0)") })
        }
    }

    private static func untried(_ reason: String) -> SettingsTestResult {
        var trial = SettingsTestResult()
        trial.obstacle = reason
        return trial
    }
}
