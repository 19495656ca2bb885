import Consensus
import Control
import Supervision
import Testing

@testable import HTTP
@testable import matriarchd

/// The surface of port 5500.
extension Surface {
    static var routes: [String] { Endpoints.all.flatMap(\.paths).map { "route \($0)" } }

    static var metrics: [String] {
        let own = Metric.all.map {
            ($0.name, $0.kind, $0.labels + ($0.isOfCluster ? ["cluster", "node"] : []))
        }
        let postgres = StatisticsViewMetrics.all.flatMap { view in
            view.columns.map { ("\(view.prefix)_\($0.name)", $0.kind, view.labelNames) }
        }
        return (own + postgres).flatMap { name, kind, labels in
            ["metric \(name) \(kind.rawValue)"] + labels.map { "metric \(name): label \($0)" }
        }
    }

    /// An argument counts as long as a route answers otherwise with it than without it.
    static func routeArguments() throws -> [String] {
        let standby = try report(.replica)
        let tries = [
            ("/replica", "", "lag=1"), ("/replica", "", "replication_state=other"),
            ("/replica", "", "tag_zone=other"), ("/readiness", "", "lag=1"),
            ("/readiness", "lag=1", "mode=write"), ("/lsn/wait", "", "lsn=0/1"),
            ("/lsn/wait", "lsn=0/1", "timeout=1s"),
        ]
        func outcome(_ path: String, _ query: [String]) -> String? {
            let pairs = query.map { $0.split(separator: "=") }.filter { $0.count == 2 }
            let request = HTTPRequest(
                path: path, arguments: pairs.map { ("\($0[0])", "\($0[1])") }, now: .zero)
            return Endpoints.find(path).map { endpoint in
                guard let question = endpoint.question else {
                    return "\(endpoint.answer(standby, request).status)"
                }
                return String(describing: try? question(request))
            }
        }
        return tries.filter { outcome($0, [$1]) != outcome($0, [$1, $2]) }
            .map { "route \($0.0): argument \($0.2.prefix { $0 != "=" })" }
    }

    /// The keys of each route that answers with JSON, on a primary and on a standby.
    static func routeAnswers() throws -> [String] {
        try [report(.primary), report(.replica)].flatMap { report in
            try Endpoints.all.flatMap { endpoint -> [String] in
                let answer = endpoint.answer(report, HTTPRequest(path: endpoint.paths[0], now: .zero))
                guard answer.type == "application/json" else { return [] }
                let tree = try JSONTree(answer.body)
                return endpoint.paths.flatMap { keys(of: tree, in: "GET \($0)") }
            }
        }
    }

    private static func filled<Value: Codable>(_ type: Value.Type) throws -> Value {
        try #require(Specimens(of: type).values.first as? Value)
    }

    /// A node about which there is something to say in every field.
    private static func report(_ role: MemberRole) throws -> AgentStateSnapshot {
        var status = try filled(StatusReport.self)
        status.node = status.members[0].name
        (status.members[0].version, status.members[0].tags) = ("15.18", ["zone=a"])
        if role == .replica { status.primary = nil }
        var report = AgentStateSnapshot(status: status)
        (report.role, report.state, report.validUntil) = (role, .started, .never)
        (report.replicationState, report.lagBytes, report.receivedLagBytes) = ("streaming", 1000, 0)
        (report.copy, report.tags, report.reason) = (.required, ["zone=a"], "a reason")
        let explanation = try filled(ClusterExplanation.self)
        report.explain = { explanation }
        report.config = {
            PatroniConfig(
                timings: Timings(lease: .seconds(5)), mode: .quorum, maximumLagOnFailover: 1, isPaused: false,
                parameters: [])
        }
        report.events = [try filled(LoggedEvent.self)]
        let rows: [[[String?]]] = [
            [["9", "3", "100"]], [["2026-01-01 00:00:00+00", "1\t0/5000148\tno recovery target specified"]],
            [["repluser", "pg2", "10.0.0.2", "streaming", "quorum", "1"]],
        ]
        let answers = (rows + StatisticsViewMetrics.all.map { _ in [] }).map {
            (rows: $0, took: Duration.zero)
        }
        report.statistics = try #require(
            PostgresStatistics(answers, server: "pg1", at: .zero) as PostgresStatistics?)
        return report
    }
}
