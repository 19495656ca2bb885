internal import FoundationEssentials
internal import Supervision

/// The table of all endpoints on the agent's HTTP port (5500 by default). All endpoints are read-only.
enum Endpoints {
    static let all = checks + documents + LSNEndpoints.endpoints

    /// The health checks for load balancers. They have the same paths and meanings as in Patroni, but some
    /// are stricter. For example, `/primary` returns 200 only if a write would succeed right now.
    private static let checks: [HTTPEndpoint] = [
        check("/", "/primary", "/read-write", "/master", "/leader", "200 on the writable primary") {
            $0.isWritable
        },
        check("/standby-leader", "/standby_leader", "200 on the leader of a standby cluster") {
            $0.isStandbyLeader
        },
        check("/replica", "200 on a standby; optional filters: \(replicaFilterHelp)") { $0.isReplica },
        check("/read-only", "200 if /primary, /standby-leader or /replica returns 200") {
            $0.isWritable || $0.isStandbyLeader || $0.isReplica
        },
        check("/sync", "/synchronous", "200 on a standby that has every acknowledged commit") {
            $0.isSynchronous
        },
        check("/quorum", "200 on a streaming standby that counts toward the quorum for synchronous commits") {
            $0.isCounted
        },
        check("/async", "/asynchronous", "200 on an asynchronous standby") {
            $0.isAsynchronous
        },
        check("/read-only-sync", "/read-only-synchronous", "200 if /sync or /primary returns 200") {
            $0.isWritable || $0.isSynchronous
        },
        check("/read-only-quorum", "200 if /quorum or /primary returns 200") {
            $0.isWritable || $0.isCounted
        },
        check("/health", "200 while the local Postgres runs") { $0.isRunning },
        check("/liveness", "200 while the agent is responsive, even if Postgres is down") { $0.isAlive },
        check(
            "/readiness",
            "200 on the writable primary, and on a streaming standby that is within the lag limit. Set the "
                + "limit with ?lag=SIZE. To measure the lag of received WAL instead of replayed WAL, add "
                + "?mode=write"
        ) { $0.isReady },
    ]

    private static let replicaFilterHelp = "lag=SIZE, replication_state=WORD, tag_NAME=VALUE"

    private static let documents: [HTTPEndpoint] = [
        HTTPEndpoint("/patroni", summary: "the status of this node, in Patroni's format") { report, request in
            .json(200, PatroniResponses.node(report, request.now))
        },
        HTTPEndpoint("/cluster", summary: "the status of all members, in Patroni's format") {
            report, request in
            .json(200, encode(PatroniResponses.cluster(report, request.now)))
        },
        HTTPEndpoint("/history", summary: "the timeline history, in Patroni's format") { report, _ in
            .json(200, encode(PatroniResponses.history(report)))
        },
        HTTPEndpoint("/config", summary: "the cluster-wide settings, in Patroni's format") { report, _ in
            report.config().map { .json(200, encode($0)) }
                ?? .text(503, "this node has not created or joined a cluster yet\n")
        },
        HTTPEndpoint(
            "/flycheck/pg", summary: "health checks of Postgres, one per line", answer: FlyChecks.postgres),
        HTTPEndpoint(
            "/flycheck/vm", summary: "health checks of the machine, one per line", answer: FlyChecks.machine),
        HTTPEndpoint("/flycheck/role", summary: "the role of this node, in one word", answer: FlyChecks.role),
        HTTPEndpoint("/status", summary: "the status of the cluster, as this node sees it", answer: status),
        HTTPEndpoint(
            "/explain", summary: "why the current primary was chosen, and which members could take over"
        ) {
            report, request in
            // If the agent has stopped publishing reports, its last explanation may be out of date and must
            // not be presented as current.
            guard report.isValid(at: request.now), let explain = report.explain else {
                return .text(
                    503,
                    "this node's agent is not responding, so its status is out of date: ask another "
                        + "member\n")
            }
            return .json(200, encode(explain()))
        },
        HTTPEndpoint("/events", summary: "the recent events of this node") { report, _ in
            .json(200, encode(report.events.map(AnyEvent.init)))
        },
        HTTPEndpoint("/metrics", summary: "metrics for Prometheus", answer: metrics),
        HTTPEndpoint("/ui", summary: "the status page", answer: StatusPage.response),
        HTTPEndpoint("/ui/style.css", summary: "the style sheet of the status page") { _, _ in
            HTTPResponse(status: 200, type: "text/css; charset=utf-8", body: PackageResources.style_css)
        },
        HTTPEndpoint("/ui/script.js", summary: "the script that refreshes the status page") { _, _ in
            HTTPResponse(
                status: 200, type: "text/javascript; charset=utf-8", body: PackageResources.script_js)
        },
    ]

    /// Maps each path that changes something in Patroni's REST API to the command that does the same in
    /// Matriarch. The error reply to such a request names that command.
    static let commands = [
        "/config": "matriarch config set KEY=VALUE", "/switchover": "matriarch switchover",
        "/failover": "matriarch failover", "/restart": "matriarch restart",
        "/reinitialize": "matriarch reinit NODE", "/reload": "systemctl reload matriarchd",
    ]

    /// Returns the endpoint for `path`, or nil if there is none. The path must match exactly, so that a
    /// monitor with a wrong URL never gets a 200.
    static func find(_ path: String) -> HTTPEndpoint? { all.first { $0.paths.contains(path) } }

    /// Creates a health check endpoint that returns 200 if `passes` is true and 503 otherwise, with the
    /// node's status as the body. `words` lists the endpoint's paths, followed by its summary.
    private static func check(
        _ words: String..., passes: @escaping @Sendable (HealthCheck) -> Bool
    ) -> HTTPEndpoint {
        HTTPEndpoint(paths: Array(words.dropLast()), summary: words.last ?? "") { report, request in
            let isPassing = passes(HealthCheck(report: report, request: request))
            return .json(isPassing ? 200 : 503, PatroniResponses.node(report, request.now))
        }
    }

    private static func status(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        var status = report.status
        status.writable = status.writable && request.now < min(report.validUntil, report.statusWritableUntil)
        return .json(200, encode(StatusReportJSON(status)))
    }

    private static func metrics(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        let scrape = MetricsScrapeInput(report: report, now: request.now, process: .now())
        var text = PrometheusTextBuilder()
        for metric in Metric.all { text.add(metric, scrape) }
        if let statistics = scrape.statistics { text.add(statistics.scrape()) }
        return HTTPResponse(status: 200, type: "text/plain; version=0.0.4; charset=utf-8", body: text.bytes)
    }

    private struct AnyEvent: Encodable {
        let event: any DisplayableEvent
        func encode(to encoder: any Encoder) throws { try event.encode(to: encoder) }
    }

    static func notFound() -> HTTPResponse {
        struct Row: Encodable {
            let paths: [String]
            let summary: String
        }
        struct Body: Encodable {
            let error: String
            let endpoints: [Row]
        }
        let rows = all.map { Row(paths: $0.paths, summary: $0.summary) }
        return .json(404, encode(Body(error: "no such path", endpoints: rows)))
    }

    static func encode(_ value: some Encodable) -> [UInt8] {
        let encoder = JSONEncoder()
        // Slashes are not escaped, so that people and simple scripts can read LSNs such as 0/5000148.
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            return Array(try encoder.encode(value)) + [UInt8(ascii: "\n")]
        } catch {
            // Encoding can fail only if a report contains a number that is not finite.
            return Array("{\"error\":\"internal error: the status could not be encoded as JSON\"}\n".utf8)
        }
    }
}
