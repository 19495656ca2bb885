import Control
import Platform

/// One of the commands of `matriarch`.
protocol Subcommand {
    var conversation: Conversation { get }
}

extension Subcommand {
    var invocation: Invocation { conversation.invocation }

    /// Prints the command's result: the value with `--json`, and otherwise the lines.
    @discardableResult
    func succeed(_ value: some Encodable, lines: [String]) -> ExitCode {
        if invocation.wantsJSON { StandardOutput.write(jsonOf: value) }
        lines.forEach(conversation.tell)
        return .done
    }
}
