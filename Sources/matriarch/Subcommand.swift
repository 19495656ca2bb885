import Control
import Platform

/// The implementation of a `matriarch` command. The protocol gives it access to the parsed command line and
/// to the local agent.
protocol Subcommand {
    var conversation: AgentClient { get }
}

extension Subcommand {
    var invocation: Invocation { conversation.invocation }

    /// Prints the command's result and returns the exit code `done`. With `--json` the function prints
    /// `value` as JSON, and otherwise it prints `lines`.
    @discardableResult
    func succeed(_ value: some Encodable, lines: [String]) -> ExitCode {
        if invocation.wantsJSON { StandardOutput.write(jsonOf: value) }
        lines.forEach(conversation.printLine)
        return .done
    }
}
