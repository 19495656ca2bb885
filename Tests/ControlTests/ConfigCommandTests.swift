import Consensus
import FoundationEssentials
import Supervision
import Synchronization
import Testing

@testable import Control
@testable import matriarch

@Suite struct ConfigCommandTests {
    @Test func whatIsLostWithItsLeaderIsAskedForAgain() throws {
        let (code, asked) = try end(askedAgain: .done)
        #expect(code == .done && asked == 2)
    }

    @Test func whatIsRefusedTheSecondTimeIsNotWaitedFor() throws {
        let (code, asked) = try end(askedAgain: .refused)
        #expect(code == .refused && asked == 2)
    }

    /// How a change ends whose leader is lost with it, and how often it was asked for.
    private func end(askedAgain second: ExitCode) throws -> (code: ExitCode, asked: Int) {
        let asked = Mutex(0)
        let agent = try TestAgent { server, id, entry, _, _ in
            let encoder = JSONEncoder()
            var json: Data?
            switch entry.name {
            case "config set":
                let count = asked.withLock { count in
                    count += 1
                    return count
                }
                if count > 1, second != .done { return server.finish(id, second, reason: "it is refused") }
                // Nobody else had heard of it when the leader of term 5 died.
                var answer = CommandAnswer(verdict: .accepted)
                answer.document = Version(term: count == 1 ? 5 : 6, index: 8)
                json = try? encoder.encode(answer)
            case "status":
                var report = StatusReport(cluster: "main", node: "pg1")
                report.document = Version(term: 6, index: 9)
                json = try? encoder.encode(report)
            default: json = try? encoder.encode([ConfigShowRow(key: "work_mem", value: "8MB")])
            }
            if let json { server.send(id, data: Array(json)) }
            server.finish(id, .done)
        }
        guard case .run(let invocation) = try ArgumentParser.parse(["config", "set", "work_mem=8MB"]) else {
            throw UsageError(description: "it is no command")
        }
        let code = withExtendedLifetime(agent) {
            ConfigCommand(conversation: AgentClient(socketPath: agent.path, invocation: invocation)).change()
        }
        return (code, asked.withLock { $0 })
    }
}
