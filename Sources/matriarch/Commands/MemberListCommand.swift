import Control
import Platform

/// Implements `matriarch member list`, which prints a table of the cluster's members.
struct MemberListCommand {
    let conversation: AgentClient

    func run() -> ExitCode {
        conversation.show([MemberListRow].self) { lines in
            let rows = lines.map { line in
                [
                    line.name, line.address, line.region, line.kind, line.voter ? "voter" : "learner",
                    line.tags.isEmpty ? "-" : line.tags.joined(separator: ","),
                ]
            }
            let header = ["NAME", "ADDRESS", "REGION", "KIND", "VOTER", "TAGS"]
            StandardOutput.write(lines: TextTable.lines([header] + rows))
        }
    }
}
