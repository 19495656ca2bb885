import Config
import Consensus
import Control
import Platform
import Postgres
import Supervision

/// Handles the `matriarch access` commands, which show and change the cluster's access rules (pg_hba.conf).
/// The reachable data members test new rules before the change is submitted to the Raft leader.
final class AccessHandler: PeerService {
    /// How long a member may take to test new rules. The agent that asks waits one second longer.
    private static let trialTimeout = Duration.seconds(12)
    private static let questionTimeout = Duration.seconds(4)

    private typealias Trials = [(member: String, trial: AccessRulesTestResult)]

    /// The limits on concurrent background jobs. Read-only queries have their own limit, because any local
    /// user may request them.
    private let limits = (
        questions: BackgroundJob.ConcurrencyLimit(8), trials: BackgroundJob.ConcurrencyLimit(8)
    )

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.access) { [unowned self] in test($0, $1) }
    }

    private var policy: AccessPolicy? { node.document?.wantedAccess }

    func handle(_ call: ControlCall) {
        guard node.document != nil else { return call.fail(.tryAgain, "this node is in no cluster yet") }
        let handlers: [CommandID: (ControlCall) -> Void] = [
            .accessSet: set, .accessShow: show, .accessCheck: check, .accessReset: reset,
        ]
        guard let handler = handlers[call.command] else { return call.fail(.usage, "no such command") }
        handler(call)
    }

    // MARK: Showing the rules

    private func show(_ call: ControlCall) {
        let showsSecrets = call.asker.mayRunAllCommands
        let listing: AccessListing
        let peerRole = node.document.flatMap { $0.hasPeerOperator ? $0.credentials.operatorRole : nil }
        do { listing = try AccessListing(policy, peerRole: peerRole, showsSecrets: showsSecrets) } catch {
            return call.fail(.refused, error.description)
        }
        guard call.arguments[.effective] != nil else { return call.reply(listing) }
        answer(call) { instance in
            var effective = listing
            (effective.rules, effective.ident) = try instance.effectiveAccess(showsSecrets: showsSecrets)
            return effective
        }
    }

    private func check(_ call: ControlCall) {
        guard let user = call.arguments[.user], let database = call.arguments[.database],
            let address = call.arguments[.address]
        else { return call.fail(.usage, "access check needs --user, --database and --address") }
        guard
            let question = AccessCheckRequest(
                user: user, database: database, address: address, tls: call.arguments[.tls] != nil)
        else { return call.fail(.usage, "--address \(address): must be one IP address, or local") }
        let members = node.document?.membersWithoutData ?? [:]
        answer(call) { [policy] in try $0.decision(on: question, policy, withoutData: members) }
    }

    private func answer<Answer: Encodable & Sendable>(
        _ call: ControlCall, by question: @escaping @Sendable (PostgresInstance) throws -> Answer
    ) {
        guard node.configuration.nodeKind == .data else {
            return call.fail(
                .refused, "a \(node.configuration.nodeKind) has no Postgres: run this on a data member")
        }
        let instance = node.configuration.postgresInstance
        BackgroundJob("access question", on: loop).run(within: Self.questionTimeout, limit: limits.questions)
        {
            try question(instance)
        } then: { result in
            switch result {
            case .success(let answer): call.reply(answer)
            case .failure(let error): call.fail(.tryAgain, "Postgres on this node can't be queried: \(error)")
            }
        }
    }

    // MARK: changing

    private func reset(_ call: ControlCall) {
        guard call.arguments[.dryRun] != nil else { return call.submit(.secure(.access(nil))) }
        let risk = "the rules would be removed, and every role with a password could log in from anywhere"
        let line: CommandOutputLine =
            policy == nil ? .plain("no rules are set, so nothing would be changed") : .warning(risk)
        call.conclude(CommandAnswer(verdict: .accepted, content: [line]))
    }

    /// Handles `matriarch access set`. The `file` argument holds no path: the command-line tool reads the
    /// files, and sends their content as a JSON `AccessProposal`.
    private func set(_ call: ControlCall) {
        guard let proposal: AccessProposal = JSON.read(from: (call.arguments[.file] ?? "").utf8) else {
            return call.fail(
                .usage,
                "the agent does not understand the request, so the rules were not changed. "
                    + "Check that matriarch and matriarchd have the same version")
        }
        let wanted: AccessPolicy
        do { wanted = try proposal.policy(after: policy) } catch { return call.fail(.refused, "\(error)") }
        testEverywhere(wanted) { trials in
            var outcome = Self.outcome(of: trials, proposal)
            guard outcome.verdict == .accepted else { return call.conclude(outcome) }
            if call.arguments[.dryRun] != nil {
                outcome.content.insert(
                    .plain("the rules are valid, and would replace the present ones"), at: 0)
                return call.conclude(outcome)
            }
            call.request(.secure(.access(wanted))) { [outcome] answer in
                var answer = answer
                answer.content += outcome.content
                call.conclude(answer)
            }
        }
    }

    /// Combines the members' test results into one answer. The answer is a refusal if any member rejected the
    /// rules, or if none could test them. Otherwise it accepts the rules and lists the warnings.
    private static func outcome(of trials: Trials, _ proposal: AccessProposal) -> CommandAnswer {
        for (member, trial) in trials {
            guard let refusal = trial.refusal else { continue }
            return CommandAnswer(
                verdict: .refused, reason: "\(proposal.locate(refusal)) (tested on \(member))")
        }
        let untested = trials.compactMap { member, trial in trial.obstacle.map { "\(member): \($0)" } }
        guard untested.count < trials.count else {
            let reason = "no data member could test the access rules, so nothing was changed; "
            return CommandAnswer(verdict: .tryAgain, reason: reason + untested.joined(separator: "; "))
        }
        var seen: Set<AccessError> = []
        let warnings = trials.flatMap(\.trial.warnings).filter { seen.insert($0).inserted }
        let lines = warnings.map { "\(proposal.locate($0))" } + untested.map { "not tested on \($0)" }
        return CommandAnswer(verdict: .accepted, content: lines.map(CommandOutputLine.warning))
    }

    // MARK: Testing new rules

    /// Asks each reachable data member to test the rules. For a member that does not answer, the result has
    /// an `obstacle` that says so.
    private func testEverywhere(_ policy: AccessPolicy, _ done: @escaping (Trials) -> Void) {
        let (me, holders, reachable) = (node.me, node.dataMembers, node.status().members.filter(\.reachable))
        let asked = holders.filter { member in member == me || reachable.contains { $0.name == member.name } }
        peers.askAll(asked, PeerRequests.access, policy, within: Self.trialTimeout + .seconds(1)) { answers in
            if let own = answers[me], own.refusal != nil { return done([(me.name, own)]) }
            done(
                holders.map {
                    ($0.name, answers[$0] ?? AccessRulesTestResult(obstacle: "its agent does not answer"))
                })
        }
    }

    private func test(_ policy: AccessPolicy, _ done: @escaping (AccessRulesTestResult) -> Void) {
        let configuration = node.configuration
        guard configuration.nodeKind == .data else {
            return done(AccessRulesTestResult(obstacle: "a \(configuration.nodeKind) has no Postgres"))
        }
        let isPooled = configuration.proxyPoolerPort != 0 || configuration.pgbouncerSocket != nil
        let instance = configuration.postgresInstance
        let members = node.document?.membersWithoutData.keys.sorted() ?? []
        BackgroundJob("access trial", on: loop).run(within: Self.trialTimeout, limit: limits.trials) {
            instance.trial(of: policy, isPooled: isPooled, withoutData: members)
        } then: {
            done($0.get { AccessRulesTestResult(obstacle: "\($0)") })
        }
    }
}
