import Config
import Glibc
import Platform

/// One call of the operator's hook: its arguments, and the environment variables that describe the occasion.
struct HookCall: Hashable, Codable, Sendable {
    var arguments: [String]
    var variables: [String: String]

    init(_ arguments: [String], term: UInt64) {
        (self.arguments, variables) = (arguments, ["MATRIARCH_TERM": String(term)])
    }

    /// Creates the call for the beginning or the end of an alarm.
    ///
    /// - Parameters:
    ///   - member: The affected member, or an empty string for the whole cluster.
    ///   - id: The ID that the calls for the alarm's beginning and end have in common.
    init(isEnd: Bool, kind: String, text: String, member: String, id: String, term: UInt64) {
        self.init([isEnd ? "resolved" : "alarm", kind, text], term: term)
        (variables["MATRIARCH_MEMBER"], variables["MATRIARCH_ALARM"]) = (member, id)
    }

    var isEndOfAlarm: Bool { arguments.first == "resolved" }
    var alarmID: String? { variables["MATRIARCH_ALARM"] }
    /// The call without an alarm's text, such as `role primary` or `alarm member-lost`.
    var name: String { arguments.prefix(2).joined(separator: " ") }
}

/// The operator's `hook_command`, with the timeout and the environment in which the agent runs it.
struct HookProgram: Hashable, Sendable {
    /// The result of one run.
    struct Outcome: Sendable {
        /// What went wrong, such as "timed out and was killed"; nil if the hook exited with code 0.
        var failure: String?
        /// The last lines that the hook printed. They may contain secrets, so they must not enter the status.
        var output = ""
        /// Whether the hook could not be started for lack of processes, descriptors or memory.
        var lacksResources = false
    }

    let command: String
    let timeout: Duration
    private let variables: [String: String]

    /// Returns nil if no hook is configured.
    init?(_ configuration: Configuration) {
        guard let command = configuration.hookCommand else { return nil }
        (self.command, timeout) = (command, configuration.hookTimeout)
        variables = [
            "MATRIARCH_CLUSTER": configuration.clusterName, "MATRIARCH_NODE": configuration.nodeName,
            "MATRIARCH_ADDRESS": configuration.nodeAddress,
        ]
    }

    /// Runs the hook and logs the result. The call blocks for up to `timeout`.
    func run(_ call: HookCall) -> Outcome {
        let began = BootClock.now()
        var outcome = Outcome()
        do {
            let (exit, output, error) = try ChildProcess.run(
                command, call.arguments,
                environment: ChildProcess.inheritedEnvironment.merging(variables) { $1 }.merging(
                    call.variables
                ) {
                    $1
                },
                until: began + timeout, captureLimit: 4096)
            outcome.output = (output + error).split(separator: "\n").suffix(3).joined(separator: "; ")
            if !exit.isSuccess {
                outcome.failure = began.elapsed >= timeout ? "timed out and was killed" : "failed: \(exit)"
            }
        } catch {
            outcome.lacksResources = error.isShortage || error.code == EAGAIN
            let mistake =
                Files.exists(command)
                ? "the file must be executable, and its #! line must name an installed program and must not "
                    + "end with a carriage return"
                : "hook_command must be the path of a file, without arguments"
            let hint = outcome.lacksResources ? "the machine has run out of a resource" : mistake
            outcome.failure = "can't be run: \(error) (\(hint))"
        }
        let fields: Log.Fields =
            [
                ("hook", command), ("for", call.arguments.joined(separator: " ")),
                ("ms", tenths(began.elapsed / .milliseconds(1))),
            ] + (outcome.output.isEmpty ? [] : [("said", outcome.output)])
        if let failure = outcome.failure {
            Log.warning("the hook \(failure)", fields)
        } else {
            Log.info("the hook was called", fields)
        }
        return outcome
    }

    /// Returns how long to wait before a call is repeated that has failed `failures` times. The pause doubles
    /// from 5 s to 5 minutes.
    static func pause(after failures: Int) -> Duration {
        min(.seconds(5) * (1 << min(max(0, failures - 1), 6)), .seconds(300))
    }
}
