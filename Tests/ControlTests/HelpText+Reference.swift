@testable import Control

extension HelpText {
    /// docs/operate/commands.md.
    static var reference: String {
        func table(_ heading: String, _ rows: [(String, String)]) -> String {
            let lines = rows.map { "| `\($0)` | \($1) |\n".replacing(#/(\S)\|(\S)/#) { "\($0.1)\\|\($0.2)" } }
            return rows.isEmpty ? "" : "\n| \(heading) | meaning |\n|---|---|\n" + lines.joined()
        }
        let sections = CommandTable.all.map { entry in
            let others = entry.aliases.isEmpty ? "" : " Alias: `\(entry.aliases.joined(separator: "`, `"))`."
            let title = ([entry.name] + (entry.operand.map { [$0.usage] } ?? [])).joined(separator: " ")
            let who = entry.isReadOnly || entry.place == .program ? "\n" + permission(entry) : ""
            return "\n## \(title)\n\n\(entry.summary)\(others)\n\(entry.details)\(who)\n"
                + table("flag", entry.flags.map { ($0.usage, $0.help) })
        }
        return """
            # Commands

            <!-- Made from the table of commands by `make docs`. -->

            You can run `matriarch` on any member. The agent on that machine (`matriarchd`) handles the
            command, or forwards it to the leader, which is the member that the voters have elected.
            The [glossary](../glossary.md) explains these and other terms.

            Unless its description says otherwise, you must run a command as root or as the agent's user
            (usually `postgres`). All commands accept the following flags and use the following exit codes.

            """ + table("flag", CommandTable.commonFlags.map { ($0.usage, $0.help) })
                + table("exit code", ExitCode.allCases.map { ("\($0.rawValue)", $0.meaning) })
                + sections.joined()
    }
}
