import Platform
import TestSupport
import Testing

@testable import HTTP

/// What others build on the metrics: alert rules and the dashboard.
struct DashboardTests {
    private static let names = Set(
        Metric.all.map(\.name)
            + StatisticsViewMetrics.all.flatMap { view in view.columns.map { "\(view.prefix)_\($0.name)" } })

    @Test(
        "Alerts and dashboard ask for metrics that there are",
        arguments: ["prometheus/alerts.yml", "grafana/matriarch.json"])
    func known(path: String) throws {
        let text = try SourceTree.read("\(SourceTree.root)/etc/\(path)")
        let used = text.matches(of: #/\b((?:matriarch|pg)_[a-z_]+)\s*[{\[=<>)]/#).map { String($0.output.1) }
        #expect(used.count > 8)
        for name in used {
            let plain = name.replacing(#/_bucket$/#, with: "")
            #expect(Self.names.contains(plain) || name == "pg_drop_replication_slot", "\(path) uses \(name)")
        }
    }

    @Test(
        "Each alert fires for what it is made for", .requiresTools("promtool"),
        arguments: ["alerts.test.yml", "hours.test.yml"])
    func alerts(file: String) throws {
        let result = try ChildProcess.run(
            "/usr/bin/promtool",
            ["test", "rules", "\(SourceTree.root)/Tests/HTTPTests/Alerts/\(file)"],
            until: .after(.seconds(600)))
        #expect(result.exit == .status(0), "\(result.output)\(result.error)")
    }
}
