import FoundationEssentials
import Synchronization
import Testing

@testable import Control
@testable import Supervision
@testable import matriarch

/// What reaches the agent of `member remove` and `member demote-voter`.
@Suite struct MemberChangeTests {
    private final class Requests: Sendable {
        let names = Mutex<[String]>([])
    }

    /// - Parameters:
    ///   - endsFailover: what the preview says; nil for an agent that does not know the request.
    ///   - typed: the answer on the terminal; nil without a terminal.
    private func run(
        _ command: String, _ flags: [String] = [], endsFailover: Bool?, typed: String? = nil
    ) throws -> (code: ExitCode, requests: [String]) {
        let requests = Requests()
        let agent = try TestAgent { server, id, entry, _, _ in
            requests.names.withLock { $0.append(entry.name) }
            let accepted = CommandAnswer(verdict: .accepted)
            let preview = endsFailover.map { MemberCommandPreview(answer: accepted, endsFailover: $0) }
            let json =
                entry.id == .memberPreview
                ? preview.flatMap { try? JSONEncoder().encode($0) } : try? JSONEncoder().encode(accepted)
            guard let json else { return server.finish(id, .usage, reason: "the agent has no such command") }
            server.send(id, data: Array(json))
            server.finish(id, .done)
        }
        let words = ["member", command, "pg3", "--no-wait"] + flags
        guard case .run(let invocation) = try ArgumentParser.parse(words) else {
            throw UsageError(description: "\(words) is no command")
        }
        var change = MemberChangeCommand(
            conversation: AgentClient(socketPath: agent.path, invocation: invocation))
        change.terminal = typed.map { line in { line } }
        let code = withExtendedLifetime(agent) {
            command == "remove" ? change.remove() : change.demoteVoter()
        }
        return (code, requests.names.withLock { $0 })
    }

    @Test(arguments: ["remove", "demote-voter"])
    func aDryRunNeverSendsTheCommand(_ command: String) throws {
        #expect(try run(command, ["--dry-run", "--yes"], endsFailover: true) == (.done, ["member preview"]))
        #expect(try run(command, ["--dry-run"], endsFailover: nil) == (.usage, ["member preview"]))
    }

    @Test(arguments: ["remove", "demote-voter"])
    func aTerminalIsAskedBeforeAutomaticFailoverEnds(_ command: String) throws {
        let (preview, change) = (["member preview"], ["member \(command)"])
        #expect(try run(command, endsFailover: true, typed: "no") == (.refused, preview))
        #expect(try run(command, endsFailover: true, typed: "yes") == (.done, preview + change))
        #expect(try run(command, endsFailover: nil, typed: "yes") == (.usage, preview))
        #expect(try run(command, endsFailover: false, typed: "no") == (.done, preview + change))
        #expect(try run(command, ["--yes"], endsFailover: true, typed: "no") == (.done, change))
        #expect(try run(command, endsFailover: true) == (.refused, preview))
        #expect(try run(command, endsFailover: false) == (.done, preview + change))
    }
}
