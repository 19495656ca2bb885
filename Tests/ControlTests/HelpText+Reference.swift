@testable import Control

extension HelpText {
    /// docs/operate/commands.md.
    static var reference: String {
        func table(_ heading: String, _ rows: [(String, String)]) -> String {
            let lines = rows.map { "| `\($0)` | \($1) |\n".replacing(#/(\S)\|(\S)/#) { "\($0.1)\\|\($0.2)" } }
            return rows.isEmpty ? "" : "\n| \(heading) | meaning |\n|---|---|\n" + lines.joined()
        }
        let sections = CommandTable.all.map { entry in
            let others = entry.aliases.isEmpty ? "" : " Also `\(entry.aliases.joined(separator: "`, `"))`."
            let title = ([entry.name] + (entry.operand.map { [$0.usage] } ?? [])).joined(separator: " ")
            let who = entry.isReadOnly || entry.place == .program ? "\n" + permission(entry) : ""
            return "\n## \(title)\n\n\(entry.summary)\(others)\n\(entry.details)\(who)\n"
                + table("flag", entry.flags.map { ($0.usage, $0.help) })
        }
        return """
            # Commands

            <!-- Made from the table of commands by `make docs`. -->

            Run `matriarch` on any member: the local agent answers, or forwards the command to the leader.
            Unless it says otherwise, a command needs root or the agent's user. Each takes these flags:

            """ + table("flag", CommandTable.commonFlags.map { ($0.usage, $0.help) })
                + table("exit code", ExitCode.allCases.map { ("\($0.rawValue)", $0.meaning) })
                + sections.joined()
    }
}
