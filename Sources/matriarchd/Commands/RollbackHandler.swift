import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `upgrade rollback`: the reserve tries the cluster's present settings and access rules with the old version
/// before the leader is asked to stop anything. It may have been away when they were set.
final class RollbackHandler {
    private static let trialTimeout = Duration.seconds(12)

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
    }

    func take(_ call: ControlCall) {
        request(dryRun: true, for: call) { [self] plan in
            guard plan.verdict == .accepted, let reserve = plan.target else { return call.conclude(plan) }
            ask(reserve) { [self] trial in
                if let why = trial.objection {
                    return call.fail(.refused, "\(reserve) would not serve, so nothing is changed: \(why)")
                }
                if let why = trial.obstacle {
                    return call.fail(.tryAgain, "\(reserve) could not try its start: \(why)")
                }
                if call.arguments["dry-run"] != nil { return call.conclude(plan) }
                request(dryRun: false, for: call, call.conclude)
            }
        }
    }

    /// Right after an upgrade the leader has changes of its own to commit, which are waited for.
    private func request(
        dryRun: Bool, for call: ControlCall, triesLeft: Int = 8, _ done: @escaping (CommandAnswer) -> Void
    ) {
        call.request(.upgrade(request: .rollBack(dryRun: dryRun))) { [self] answer in
            guard answer.verdict == .tryAgain, triesLeft > 0 else { return done(answer) }
            loop.at(BootClock.now() + 500_000_000) {
                self.request(dryRun: dryRun, for: call, triesLeft: triesLeft - 1, done)
            }
        }
    }

    private func ask(_ reserve: MemberID, _ done: @escaping (SettingsTrial) -> Void) {
        if reserve == node.settings.member.id { return test(done) }
        // An agent of release 0.3 does not know the question, and the way back must stay open.
        let version = node.status().members.first { $0.name == reserve.name }?.agentVersion
        if version?.hasPrefix("0.3.") == true { return done(SettingsTrial()) }
        peers.ask(.rollback, only: [reserve], within: Self.trialTimeout + .seconds(1)) { answers, _ in
            let (told, _) = PeerQuestions.Answer.decoded(answers, as: SettingsTrial.self)
            done(told.first?.value ?? Self.untried("its agent does not answer"))
        }
    }

    /// On the reserve.
    func test(_ done: @escaping (SettingsTrial) -> Void) {
        guard let document = node.document else { return done(Self.untried("it is in no cluster")) }
        let (instance, time) = (node.configuration.postgresInstance, Self.trialTimeout)
        let (settings, access) = (document.postgresSettings, document.wantedAccess)
        do {
            let worker = try WorkerThread(name: "rollback", loop: loop, capacity: 1)
            defer { worker.stop(join: false) }
            try worker.submit({ instance.trialOfStart(with: settings, access, within: time) }, then: done)
        } catch { done(Self.untried("\(error)")) }
    }

    private static func untried(_ reason: String) -> SettingsTrial {
        var trial = SettingsTrial()
        trial.obstacle = reason
        return trial
    }
}
