import Config
import Supervision

@testable import Control
@testable import Postgres
@testable import matriarch

/// The surface of `matriarch`.
extension Surface {
    static var commands: [String] {
        let listed = CommandTable.all.flatMap { entry in
            ([entry.name] + entry.aliases).flatMap { name in
                let flags = (entry.flags + CommandTable.commonFlags).map { flag in
                    "flag \(name) --\(flag.name)" + (flag.value == nil ? "" : " VALUE")
                }
                return ["command \(name)"] + forms(of: entry).map { "command \(name): \($0)" } + flags
                    + entry.exits.map { "exit \(name): \($0.rawValue)" }
            }
        }
        let special =
            [["--version"], ["help"]] + GeneratedPackageFile.allCases.map { ["--generate", $0.rawValue] }
        return listed
            + special.filter { (try? ArgumentParser.parse($0)) != nil }
            .map { "command " + $0.joined(separator: " ") }
    }

    private static func forms(of entry: CommandDefinition) -> [String] {
        let forms = [
            ("without an operand", entry.operand?.isRequired != true),
            ("with an operand", entry.operand != nil),
            ("with several operands", entry.operand?.isRepeated == true),
            ("with words for another program", entry.takesRest), ("for any user", entry.isReadOnly),
        ]
        return forms.filter(\.1).map(\.0)
    }

    /// What `--json` prints. The plan or the result of a change is a `CommandAnswer` for all commands.
    static func commandAnswers() throws -> [String] {
        let types: [(String, any Codable.Type)] = [
            ("status", StatusReport.self), ("explain", ClusterExplanation.self), ("events", LoggedEvent.self),
            ("member list", [MemberListRow].self), ("doctor", [DiagnosticFinding].self),
            ("a change", CommandAnswer.self),
        ]
        let user = AccountManager.User(username: "app", superuser: false, databases: ["app"])
        let database = AccountManager.Database(
            name: "app", owner: "app", bytes: 1, size: "1 B", users: ["app"])
        let values: [(String, any Encodable)] = [
            ("user list", [user]), ("database list", [database]),
            ("user create, drop", CommandJSONResult.user("app", password: "p")),
            ("database create, drop", CommandJSONResult.database("app")),
            ("attach", CommandJSONResult.attached(app: "app", name: "app", password: "p", url: "u")),
            ("detach", CommandJSONResult.detached(app: "app", database: "app", owner: "o")),
            ("secret create", CommandJSONResult.secret(file: "f", fingerprint: "0")),
            ("url", CommandJSONResult.url("u")),
            ("a failure", CommandFailure(.refused, reason: "r")),
        ]
        return try types.flatMap { source, type in
            try Specimens(of: type).values.flatMap {
                keys(of: try JSONTree(encoding: $0), in: source, isSpecimen: true)
            }
        } + values.flatMap { keys(of: try JSONTree(encoding: $1), in: $0) }
    }
}
