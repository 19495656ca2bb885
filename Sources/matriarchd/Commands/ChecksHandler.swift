import Config
import Consensus
import Control
import Platform
import Supervision

/// Handles `matriarch checks`: asks each member for the results of its health and readiness checks.
final class ChecksHandler: PeerService {
    /// How much testing a member does before it answers. With `known`, the member only returns its latest
    /// results. The raw value is sent in the request.
    private enum CheckDepth: String {
        case known = "known"
        /// The member first runs its readiness probe once, in the normal mode. `matriarch status --check`
        /// uses this.
        case round = "round"
        case thorough = "thorough"
    }

    /// The end of a grace period after the agent's start. Until then, a member may appear unreachable only
    /// because this agent has not heard from it yet, so the command waits.
    private let startupEnd = Deadline.after(.seconds(2))
    /// The controller of the readiness probe; nil on a node that runs no Postgres.
    var watch: ReadinessWatch?
    var settings: SettingsCheck?

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.checks) { [unowned self] depth, reply in
            own(CheckDepth(rawValue: depth) ?? .known) { reply($0) }
        }
    }

    func handle(_ call: ControlCall) {
        let all = node.status().members
        guard all.allSatisfy(\.reachable) || startupEnd.isPast else {
            loop.after(.milliseconds(50)) { [self] in handle(call) }
            return
        }
        let members = all.filter { $0.name == call.arguments[.node] ?? $0.name }
        if let name = call.arguments[.node], members.isEmpty {
            return call.fail(.refused, notAMember(name, of: all.map(\.name)))
        }
        let depth: CheckDepth =
            call.arguments[.now] != nil ? .thorough : call.arguments[.round] != nil ? .round : .known
        collect(from: members, depth) { call.reply($0) }
    }

    /// Asks all members to run their checks again, and collects the results for `matriarch doctor`.
    func tryAll(_ done: @escaping ([MemberCheck]) -> Void) {
        collect(from: node.status().members, .round, done)
    }

    /// Returns a check from another member with its proper group. Release 0.6 sends the readiness checks that
    /// could not be completed in a group of their own.
    private static func regrouped(_ check: MemberCheck) -> MemberCheck {
        var check = check
        if check.isProven == false { check.group = MemberCheck.readiness }
        return check
    }

    private func collect(
        from members: [StatusReport.MemberStatus], _ depth: CheckDepth,
        _ done: @escaping ([MemberCheck]) -> Void
    ) {
        if members.isEmpty { return done(node.checkList()) }
        let asked = members.filter { $0.name == node.me.name || $0.reachable }
        let timeout = depth == .known ? .seconds(2) : ReadinessWatch.timeout + .seconds(2)
        peers.askAll(asked.map { MemberID($0.name) }, PeerRequests.checks, depth.rawValue, within: timeout) {
            answers in
            let all = members.flatMap { answers[MemberID($0.name)] ?? Self.unasked($0) }
            done(all.map(Self.regrouped))
        }
    }

    private func own(_ depth: CheckDepth, _ done: @escaping ([MemberCheck]) -> Void) {
        guard depth != .known, let settings else { return done(node.checkList()) }
        settings.run { [self] in prove(depth, done) }
    }

    private func prove(_ depth: CheckDepth, _ done: @escaping ([MemberCheck]) -> Void) {
        guard let watch else { return done(node.checkList()) }
        watch.runProbe(thoroughly: depth == .thorough) { [node] isTried in
            let (list, me) = (node.checkList(), node.configuration.nodeName)
            let isFailing = list.contains { $0.group == MemberCheck.readiness && $0.isFailing }
            let fault = ReadinessFault(
                .pending,
                "\(me) could not run its readiness checks now: an operation on Postgres is in "
                    + "progress, or Postgres does not answer",
                remedy: "run `matriarch explain \(me)`, then try again")
            done(isTried || isFailing ? list : list + [MemberCheck(node: me, fault)])
        }
    }

    /// Returns substitute results for a member that has sent no checks. For an unreachable member, these are
    /// the faults that the cluster status lists. For a reachable member, the result says that its agent did
    /// not answer.
    private static func unasked(_ member: StatusReport.MemberStatus) -> [MemberCheck] {
        guard member.reachable else { return member.notReady.map { MemberCheck(node: member.name, $0) } }
        let fault = ReadinessFault(
            .agent, "the agent on \(member.name) did not answer, or its answer can't be read",
            remedy: "on \(member.name), run `matriarch checks \(member.name)`")
        return [MemberCheck(node: member.name, fault)]
    }
}
