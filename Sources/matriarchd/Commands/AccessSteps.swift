import Consensus
import Platform
import Postgres
import Supervision

/// Asks the leader for new access rules. One of release 0.3 would change rules and the proxies' path at once,
/// so it is asked for one after the other (docs/internals/access.md: A change of rules).
struct AccessSteps {
    /// With the trial before it, this stays within the time that the command line waits for an answer.
    private static let timeout = Duration.seconds(12)
    private static let pollInterval = Duration.milliseconds(50)

    let node: any NodeView
    let loop: EventLoop
    let request: NodeRequest
    let wanted: AccessPolicy?

    private var present: AccessPolicy? { node.document?.security?.access }
    private var needsAliases: Bool { wanted?.dependsOnAddress == true }

    func take(_ done: @escaping (CommandAnswer) -> Void) {
        let status = node.status()
        let leader = status.members.first { $0.name == status.leader }
        guard leader?.predates("0.4") == true, changesPath else {
            return request(.secure(.access(wanted)), done)
        }
        let between = AccessPolicy.aliased(needsAliases ? present : wanted)
        request(.secure(.access(between))) { answer in
            guard answer.verdict == .accepted else { return done(answer) }
            finish(after: between, answer, until: Deadline.after(Self.timeout), done)
        }
    }

    private var changesPath: Bool {
        guard let present, present.dependsOnAddress else { return needsAliases }
        // The mark may be left from a first step.
        let parsed = try? AccessPolicy.checked(rules: present.rules, ident: present.ident)
        return !needsAliases || parsed?.dependsOnAddress != true
    }

    private func finish(
        after between: AccessPolicy, _ first: CommandAnswer, until limit: Deadline,
        _ done: @escaping (CommandAnswer) -> Void
    ) {
        let pending = node.status().security?.pending ?? []
        if present == between, pending.isEmpty { return request(.secure(.access(wanted)), done) }
        guard limit.isPast else {
            loop.after(Self.pollInterval) {
                finish(after: between, first, until: limit, done)
            }
            return
        }
        let names = present == between ? pending.joined(separator: ", ") : node.me.name
        guard needsAliases else {
            var answer = first
            answer.content.append(
                .warning("clients still pass two proxies: repeat this command when it has reached \(names)"))
            return done(answer)
        }
        let reason =
            "the rules are unchanged: under a leader of release 0.3, rules that name addresses need every "
            + "member, and the change has not reached \(names): bring it back, or upgrade the leader"
        done(CommandAnswer(verdict: .tryAgain, reason: reason))
    }
}
