import Config
import FoundationEssentials
import Supervision
import Synchronization
import Testing

@testable import Control
@testable import matriarch

/// Commands that talk to an agent which is only played.
@Suite struct ConversationTests {
    /// Tells one status after the other, and ends each wish with the next code; the last of both stay.
    private final class Play: Sendable {
        private struct Lines {
            var reports: [StatusReport]
            var codes: [ExitCode]
        }

        private let left: Mutex<Lines>

        init(_ reports: [StatusReport], _ codes: [ExitCode]) {
            left = Mutex(Lines(reports: reports, codes: codes))
        }

        private static func next<Line: Sendable>(_ lines: inout [Line]) -> Line? {
            lines.count > 1 ? lines.removeFirst() : lines.first
        }

        func answer(_ server: ControlServer, _ id: ControlRequestID, _ command: String) {
            guard command == "status" else {
                let code = left.withLock { Play.next(&$0.codes) }
                return server.finish(id, code ?? .refused, reason: "it is in the play")
            }
            let report = left.withLock { Play.next(&$0.reports) }
            guard let report, let json = try? JSONEncoder().encode(report) else {
                return server.finish(id, .tryAgain, reason: "no status is in the play")
            }
            server.send(id, data: Array(json))
            server.finish(id, .done)
        }
    }

    /// How the command ends.
    private func end(
        _ words: [String], _ reports: [StatusReport], _ codes: [ExitCode] = [],
        _ run: (AgentClient) -> ExitCode = { FailoverCommand(conversation: $0).run() }
    ) throws -> ExitCode {
        let play = Play(reports, codes)
        let agent = try TestAgent { server, id, entry, _, _ in play.answer(server, id, entry.name) }
        return try end(words, agent, run)
    }

    private func end(
        _ words: [String], _ agent: TestAgent, _ run: (AgentClient) -> ExitCode
    ) throws -> ExitCode {
        guard case .run(let invocation) = try ArgumentParser.parse(words) else {
            throw UsageError(description: "\(words) is no command")
        }
        return withExtendedLifetime(agent) {
            run(AgentClient(socketPath: agent.path, invocation: invocation))
        }
    }

    private func status(_ primary: String?, isWritable: Bool = true) -> StatusReport {
        var report = StatusReport(cluster: "main", node: "pg1")
        (report.term, report.primary, report.writable) = (3, primary, primary != nil && isWritable)
        return report
    }

    @Test func aPrimaryThatStallsIsAskedToHandOver() throws {
        #expect(try end(["failover"], [status("pg1", isWritable: false)], [.refused]) == .refused)
    }

    @Test func aPrimaryThatComesBackIsAskedToHandOver() throws {
        let reports = [status("pg1"), status(nil), status("pg1")]
        #expect(try end(["failover"], reports, [.tryAgain, .refused]) == .refused)
    }

    @Test func whoMayNotCommandAFailoverDoesNotWaitForOne() throws {
        for words in [["failover"], ["failover", "--force"]] {
            #expect(try end(words, [status(nil), status("pg2")], [.notPermitted]) == .notPermitted)
        }
    }

    @Test func withoutAStatusACommandEndsAsTheStatusDoes() throws {
        #expect(try end(["failover"], []) == .tryAgain)
        let code = try end(["restart", "--rolling"], []) { RestartCommand(conversation: $0).run() }
        #expect(code == .tryAgain)
    }

    @Test func anAnswerThatCannotBeReadIsNoSuccess() throws {
        let agent = try TestAgent { server, id, _, _, _ in
            server.send(id, data: Array("7".utf8))
            server.finish(id, .done)
        }
        let codes = [
            try end(["member", "list"], agent) { MemberListCommand(conversation: $0).run() },
            try end(["explain"], agent) { ExplainCommand(conversation: $0).run() },
            try end(["failover"], agent) { FailoverCommand(conversation: $0).run() },
        ]
        #expect(codes == [.refused, .refused, .refused])
    }

    @Test func withoutAClusterThereIsNoURL() throws {
        let configuration = Configuration(machine: LocalMachine.facts)
        let code = try end(["url"], [status(nil)]) {
            URLCommand(conversation: $0, configuration: configuration).run()
        }
        #expect(code == .tryAgain)
    }

    @Test func anApplicationTriesItsOwnRegionFirst() {
        var report = status("pg1")
        let places = [("pg1", "iad"), ("pg2", "ams"), ("pg3", "iad"), ("pg4", "ams")]
        report.members = places.map { name, region in
            StatusReport.MemberStatus(
                name: name, state: .started, role: .replica, region: region, voter: true, address: name,
                checks: .init(total: 3), reachable: true, createdSeconds: 1)
        }
        #expect(ConnectionURL.hosts(report, nearTo: nil).map(\.address) == ["pg1", "pg3", "pg2", "pg4"])
        #expect(ConnectionURL.hosts(report, nearTo: "ams").map(\.address) == ["pg2", "pg4", "pg1", "pg3"])
    }
}
