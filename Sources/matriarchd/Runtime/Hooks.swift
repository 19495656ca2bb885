import Config
import Consensus
import Platform
import Supervision

/// Runs the operator's `hook_command` when this node's role changes, or when an alarm begins or ends
/// (operate: Hooks).
///
/// Role hooks run one at a time and in order, each with a timeout. Alarm hooks run in the same way on another
/// thread, so they never delay role hooks. If a hook fails or hangs, the agent logs that and continues.
final class Hooks {
    /// The event for which the hook is called. It determines the hook's arguments.
    enum HookEvent: Hashable, Sendable {
        /// This node is about to be promoted; the promotion waits for the hook.
        case beforePromote
        case afterPromote
        case role(MemberRole)
        case alarm(kind: String, text: String)
        /// An alarm of the given kind has ended.
        case resolved(kind: String, text: String)

        var arguments: [String] {
            switch self {
            case .beforePromote: ["before-promote"]
            case .afterPromote: ["after-promote"]
            case .role(let role): ["role", role.rawValue]
            case .alarm(let kind, let text): ["alarm", kind, text]
            case .resolved(let kind, let text): ["resolved", kind, text]
            }
        }
    }

    /// The command, timeout and environment for one run of the hook.
    struct HookInvocation: Sendable {
        var command: String
        var timeout: Duration
        /// The environment variables that the hook gets in addition to those of the agent.
        var variables: [String: String]
    }

    /// The maximum number of calls that may be queued behind a hook that hangs.
    private static let capacity = 100

    private let loop: EventLoop
    private let roles: WorkerThread
    private let alarms: WorkerThread
    private var lastRole: MemberRole?
    /// The value of `hook_command` when the role was last reported. If a reload changes the command, the new
    /// command is called with the current role.
    private var lastCommand: String?
    private var wasPromoted = false

    init(loop: EventLoop) throws(SystemError) {
        self.loop = loop
        roles = try WorkerThread(name: "hooks", loop: loop, capacity: Hooks.capacity)
        alarms = try WorkerThread(name: "alarms", loop: loop, capacity: Hooks.capacity)
    }

    /// Runs the hook on a worker thread, and calls `then` when the hook has finished. If no hook is
    /// configured, `then` is called at once.
    func call(
        _ occasion: HookEvent, _ configuration: Configuration, term: UInt64,
        variables: [String: String] = [:],
        then: @escaping () -> Void = {}
    ) {
        guard let command = configuration.hookCommand else { return then() }
        let invocation = HookInvocation(
            command: command, timeout: configuration.hookTimeout,
            variables: [
                "MATRIARCH_CLUSTER": configuration.clusterName, "MATRIARCH_NODE": configuration.nodeName,
                "MATRIARCH_ADDRESS": configuration.nodeAddress, "MATRIARCH_TERM": String(term),
            ].merging(variables) { $1 })
        let worker =
            switch occasion {
            case .alarm, .resolved: alarms
            case .beforePromote, .afterPromote, .role: roles
            }
        do { try worker.submit({ Hooks.run(invocation, occasion.arguments) }, then: { _ in then() }) } catch {
            Log.error("hook_command was not called", [("for", occasion.arguments[0]), ("why", "\(error)")])
            then()
        }
    }

    /// Runs the hook if `event` begins or ends an alarm. The agent passes every event to this function.
    func note(_ event: EventRecord, _ configuration: Configuration) {
        guard event.level == .alarm || event.alarm != nil else { return }
        let kind = event.alarm?.kind ?? event.kind
        let member = event.alarm.map { $0.member ?? "" } ?? event.member.name
        call(
            event.level == .alarm
                ? .alarm(kind: kind, text: event.text) : .resolved(kind: kind, text: event.text),
            configuration, term: event.term,
            variables: [
                "MATRIARCH_MEMBER": member,
                "MATRIARCH_ALARM": event.alarm?.description ?? "\(kind)/\(member)",
            ])
    }

    /// Runs the hook if the node's role or the hook command has changed. The agent calls this after every
    /// event that the node handles.
    ///
    /// - Parameter role: the node's current role; nil while the role is unknown.
    func note(_ role: MemberRole?, _ configuration: Configuration, term: UInt64) {
        guard let role, role != lastRole || configuration.hookCommand != lastCommand else { return }
        defer { (lastRole, lastCommand) = (role, configuration.hookCommand) }
        if role == .primary, wasPromoted { call(.afterPromote, configuration, term: term) }
        if role != lastRole { wasPromoted = false }
        call(.role(role), configuration, term: term)
    }

    /// Runs the before-promote hook. The promotion begins when the hook has ended or timed out.
    func precede(_ configuration: Configuration, term: UInt64, _ promotion: @escaping () -> Void) {
        wasPromoted = true
        guard configuration.hookCommand != nil else { return promotion() }
        var pending: (() -> Void)? = promotion
        let begin: () -> Void = { pending.take()?() }
        loop.after(configuration.hookTimeout, begin)
        call(.beforePromote, configuration, term: term, then: begin)
    }

    /// Calls `then` once the queued role hooks have finished, so that they can release this node's resources
    /// before the agent exits.
    func finish(_ configuration: Configuration, then: @escaping () -> Void) {
        guard configuration.hookCommand != nil else { return then() }
        let deadline = Deadline.after(configuration.hookTimeout * Hooks.lastCalls)
        do { try roles.submit({}, until: deadline, then: { _ in then() }) } catch { then() }
    }

    /// At exit, the agent waits for the role hooks for at most this many times the hook timeout.
    private static let lastCalls: Int64 = 2

    private static func run(_ call: HookInvocation, _ arguments: [String]) {
        let began = BootClock.now()
        let fields: Log.Fields = [("hook", call.command), ("for", arguments.joined(separator: " "))]
        do {
            let (exit, output, error) = try ChildProcess.run(
                call.command, arguments,
                environment: ChildProcess.ownEnvironment.merging(call.variables) { $1 },
                until: began + call.timeout, captureLimit: 4096)
            let took = tenths(began.elapsed / .milliseconds(1))
            let lastLines = (output + error).split(separator: "\n").suffix(3).joined(separator: "; ")
            let more = fields + [("ms", took)] + (lastLines.isEmpty ? [] : [("said", lastLines)])
            if exit.isSuccess { return Log.info("the hook was called", more) }
            let isLate = began.elapsed >= call.timeout
            Log.warning(isLate ? "the hook timed out and was killed" : "the hook failed: \(exit)", more)
        } catch {
            Log.warning("the hook can't be run: \(error)", fields)
        }
    }
}
