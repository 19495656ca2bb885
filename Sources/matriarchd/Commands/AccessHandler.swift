import Config
import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `matriarch access`. All members try new rules before the leader is asked for them.
final class AccessHandler {
    /// The time for a member's trial. Its peers wait a second longer.
    private static let trialTimeout = Duration.seconds(12)
    private static let questionTimeout = Duration.seconds(4)
    /// The limit of threads for each of trials and questions, which any user may ask.
    private static let mostAtOnce = 8

    private typealias Trials = [(member: String, trial: AccessTrial)]

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    /// The number of threads by their name.
    private var running: [String: Int] = [:]

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        self.node = node
        self.loop = loop
        self.peers = peers
    }

    private var policy: AccessPolicy? { node.document?.wantedAccess }

    func take(_ call: ControlCall) {
        guard node.document != nil else { return call.fail(.tryAgain, "this node is in no cluster yet") }
        let handlers: [CommandID: (ControlCall) -> Void] = [
            .accessSet: set, .accessShow: show, .accessCheck: check, .accessReset: reset,
        ]
        guard let handler = handlers[call.command] else { return call.fail(.usage, "no such command") }
        handler(call)
    }

    func answerPeer(_ matter: String, _ reply: @escaping (String) -> Void) {
        guard let policy = try? JSONDecoder().decode(AccessPolicy.self, from: Data(matter.utf8)) else {
            return
        }
        test(policy) { trial in
            if let json = try? ControlCall.json(trial) { reply(String(decoding: json, as: UTF8.self)) }
        }
    }

    // MARK: telling

    private func show(_ call: ControlCall) {
        let showsSecrets = call.asker.mayDoAll
        let listing: AccessListing
        do { listing = try AccessListing(policy, showsSecrets: showsSecrets) } catch {
            return call.fail(.refused, error.description)
        }
        guard call.arguments["effective"] != nil else { return call.reply(listing) }
        answer(call) { instance in
            var effective = listing
            (effective.rules, effective.ident) = try instance.effectiveAccess(showsSecrets: showsSecrets)
            return effective
        }
    }

    private func check(_ call: ControlCall) {
        guard let user = call.arguments["user"], let database = call.arguments["database"],
            let address = call.arguments["address"]
        else { return call.fail(.usage, "access check needs --user, --database and --address") }
        guard
            let question = AccessQuestion(
                user: user, database: database, address: address, tls: call.arguments["tls"] != nil)
        else { return call.fail(.usage, "--address \(address): must be one IP address, or local") }
        answer(call) { [policy] in try $0.decision(on: question, policy) }
    }

    private func answer<Answer: Encodable & Sendable>(
        _ call: ControlCall, by question: @escaping @Sendable (PostgresInstance) throws -> Answer
    ) {
        guard node.configuration.nodeKind == .data else {
            return call.fail(.refused, "a witness has no Postgres: run this on a data member")
        }
        work("access question", within: Self.questionTimeout, question) { result in
            switch result {
            case .success(let answer): call.reply(answer)
            case .failure(let error): call.fail(.tryAgain, "this node's Postgres can't be asked: \(error)")
            }
        }
    }

    // MARK: changing

    private func change(
        to wanted: AccessPolicy?, _ call: ControlCall, _ done: @escaping (CommandAnswer) -> Void
    ) {
        AccessSteps(node: node, loop: loop, request: call.request, wanted: wanted).take(done)
    }

    private func reset(_ call: ControlCall) {
        guard call.arguments["dry-run"] != nil else { return change(to: nil, call, call.conclude) }
        let line =
            policy == nil
            ? "no rules are set, so nothing would be changed"
            : "warning: the rules would be removed, and every role with a password could log in from anywhere"
        call.conclude(CommandAnswer(verdict: .accepted, lines: [line]))
    }

    /// The command line sends the content of the files in place of the operand.
    private func set(_ call: ControlCall) {
        let matter = Data((call.arguments["file"] ?? "").utf8)
        guard let proposal = try? JSONDecoder().decode(AccessProposal.self, from: matter) else {
            return call.fail(.usage, "the rules are not understood; are agent and command of one version?")
        }
        let wanted: AccessPolicy
        do { wanted = try proposal.policy(after: policy) } catch { return call.fail(.refused, "\(error)") }
        testEverywhere(wanted) { trials in
            var outcome = Self.outcome(of: trials, proposal)
            guard outcome.verdict == .accepted else { return call.conclude(outcome) }
            if call.arguments["dry-run"] != nil {
                outcome.lines.insert("the rules are valid, and would replace the present ones", at: 0)
                return call.conclude(outcome)
            }
            self.change(to: wanted, call) { [outcome] answer in
                var answer = answer
                answer.lines += outcome.lines
                call.conclude(answer)
            }
        }
    }

    /// A refusal, or else the warnings.
    private static func outcome(of trials: Trials, _ proposal: AccessProposal) -> CommandAnswer {
        for (member, trial) in trials {
            guard let objection = trial.objection else { continue }
            return CommandAnswer(
                verdict: .refused, reason: "\(proposal.locate(objection)) (tested on \(member))")
        }
        let untested = trials.compactMap { member, trial in trial.obstacle.map { "\(member): \($0)" } }
        guard untested.count < trials.count else {
            let reason = "no data member tested the rules, so nothing is changed; "
            return CommandAnswer(verdict: .tryAgain, reason: reason + untested.joined(separator: "; "))
        }
        var seen: Set<AccessError> = []
        let warnings = trials.flatMap(\.trial.warnings).filter { seen.insert($0).inserted }
        let lines =
            warnings.map { "warning: \(proposal.locate($0))" }
            + untested.map { "warning: not tested on \($0)" }
        return CommandAnswer(verdict: .accepted, lines: lines)
    }

    // MARK: trying

    /// Has each data member try the rules. One that does not answer gets an obstacle.
    private func testEverywhere(_ policy: AccessPolicy, _ done: @escaping (Trials) -> Void) {
        let holders = node.document?.members.filter { $0.kind == .data }.map(\.id) ?? []
        let reachable = node.status().members.filter(\.reachable).map(\.name)
        let me = node.configuration.nodeName
        let matter = (try? ControlCall.json(policy)).map { String(decoding: $0, as: UTF8.self) }
        test(policy) { [peers] own in
            if own.objection != nil { return done([(me, own)]) }
            let asked = holders.filter { reachable.contains($0.name) }
            peers.ask(.access, about: matter, only: asked, within: Self.trialTimeout + .seconds(1)) {
                answers, _ in
                var told = [me: own]
                for answer in answers {
                    told[answer.member.name] = try? JSONDecoder().decode(
                        AccessTrial.self, from: Data(answer.text.utf8))
                }
                done(holders.map { ($0.name, told[$0.name] ?? AccessTrial(obstacle: "it does not answer")) })
            }
        }
    }

    private func test(_ policy: AccessPolicy, _ done: @escaping (AccessTrial) -> Void) {
        let configuration = node.configuration
        guard configuration.nodeKind == .data else { return done(AccessTrial(obstacle: "it is a witness")) }
        let isPooled = configuration.proxyPoolerPort != 0 || configuration.pgbouncerSocket != nil
        work("access trial", within: Self.trialTimeout, { $0.trial(of: policy, isPooled: isPooled) }) {
            result in
            switch result {
            case .success(let trial): done(trial)
            case .failure(let error): done(AccessTrial(obstacle: "\(error)"))
            }
        }
    }

    /// Runs a job on a short-lived thread, since a disk or Postgres may hang.
    private func work<Answer: Sendable>(
        _ name: String, within time: Duration, _ job: @escaping @Sendable (PostgresInstance) throws -> Answer,
        _ done: @escaping (Result<Answer, any Error>) -> Void
    ) {
        guard running[name, default: 0] < Self.mostAtOnce else {
            return done(.failure(PostgresError(.refused, "the \(name)", "\(Self.mostAtOnce) are under way")))
        }
        let instance = node.configuration.postgresInstance
        do {
            let worker = try WorkerThread(name: name, loop: loop, capacity: 2)
            defer { worker.stop(join: false) }
            try worker.submit({ Result { try job(instance) } }, until: BootClock.now() + time.nanoseconds) {
                done($0 ?? .failure(PostgresError(.timedOut, "the \(name)")))
            }
            // The thread counts until it gets here, however long after the timeout that is.
            try worker.submit({}, then: { [weak self] in self?.running[name, default: 1] -= 1 })
            running[name, default: 0] += 1
        } catch { done(.failure(error)) }
    }
}
