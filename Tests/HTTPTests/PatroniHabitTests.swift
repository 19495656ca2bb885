import Consensus
import FoundationEssentials
import Supervision
import Testing

@testable import HTTP

@Suite struct PatroniHabitTests {
    private func body(_ path: String, of report: AgentStateSnapshot) throws -> String {
        let answer = try #require(Endpoints.find(path)).answer(report, HTTPRequest(path: path, now: .zero))
        return String(decoding: answer.body, as: UTF8.self)
    }

    @Test func configHasPatronisNamesAndTypes() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        #expect(try ServedReport(report).curl("/config").status == 503)
        report.config = {
            PatroniConfig(
                timings: Timings(lease: .seconds(5)), mode: .quorumStrict, maximumLagOnFailover: 1 << 20,
                isPaused: true,
                parameters: [
                    PostgresSetting("max_connections", "200"), PostgresSetting("log_file_mode", "0600"),
                ])
        }
        let text = try body("/config", of: report)
        for part in [
            #""ttl":5"#, #""loop_wait":1"#, #""maximum_lag_on_failover":1048576"#, #""pause":true"#,
            #""synchronous_mode":true"#, #""synchronous_mode_strict":true"#,
            #""postgresql":{"parameters":{"log_file_mode":"0600","max_connections":200}"#,
        ] { #expect(text.contains(part), "\(part) in \(text)") }
    }

    @Test(arguments: [
        ("PATCH", "/config", "matriarch config set"), ("PUT", "/config", "matriarch config set"),
        ("POST", "/switchover", "matriarch switchover"),
    ])
    func aChangeIsRefusedWithOurCommand(method: String, path: String, command: String) throws {
        let answer = try ServedReport(.healthy(.primary)).curl(path, ["-X", method, "-d", "{}"])
        #expect(answer.status == 405)
        #expect(answer.body.contains(command))
    }

    @Test func whatIsScheduledIsShownWithItsDate() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        report.status.scheduled = [
            ScheduledCommand(.switchover, at: 1_797_602_400, member: MemberID("pg2")),
            ScheduledCommand(.restart, at: 1_797_606_000, member: nil),
        ]
        let status = try body("/status", of: report)
        let first =
            #"{"at":1797602400,"kind":"switchover","member":"pg2","region":null,"#
            + #""time":"2026-12-18T14:00:00Z"}"#
        #expect(status.contains(first), "\(status)")
        #expect(status.ranges(of: #""scheduled""#).count == 1)
        let read = try JSONDecoder().decode(StatusReport.self, from: Data(status.utf8))
        #expect(read.scheduled == report.status.scheduled)
        let cluster = try body("/cluster", of: report)
        #expect(
            cluster.contains(#""scheduled_switchover":{"at":"2026-12-18T14:00:00Z","from":"pg1","to":"pg2"}"#)
        )
        #expect(cluster.contains(#""scheduled_restart":{"schedule":"2026-12-18T15:00:00Z"}"#))
        #expect(try body("/ui", of: report).contains("Scheduled: switchover to pg2 at 2026-12-18T14:00:00Z"))
    }
}
