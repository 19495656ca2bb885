internal import FoundationEssentials
internal import Supervision

/// Everything that can be asked on 5500. Nothing here changes anything.
enum Endpoints {
    static let all = checks + documents + LogPlace.endpoints

    /// Names and meanings are Patroni's, stricter where its answers promise too much: 200 on `/primary` is a
    /// promise that a write will work now.
    private static let checks: [HTTPEndpoint] = [
        check("/", "/primary", "/read-write", "/master", "/leader", "200 on the writable primary") {
            $0.isWritable
        },
        check("/standby-leader", "/standby_leader", "200 on the leader of a standby cluster") {
            $0.isStandbyLeader
        },
        check("/replica", "200 on a standby; optional filters: \(narrowing)") { $0.isReplica },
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

    private static let narrowing = "lag=SIZE, replication_state=WORD, tag_NAME=VALUE"

    private static let documents: [HTTPEndpoint] = [
        HTTPEndpoint("/patroni", summary: "the status of this node, in Patroni's format") { report, request in
            .json(200, PatroniDocuments.node(report, request.now))
        },
        HTTPEndpoint("/cluster", summary: "the status of all members, in Patroni's format") {
            report, request in
            .json(200, encode(PatroniDocuments.cluster(report, request.now)))
        },
        HTTPEndpoint("/history", summary: "the timeline history, in Patroni's format") { report, _ in
            .json(200, encode(PatroniDocuments.history(report)))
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
            // What was true when the agent reported last would be told as if it were so now.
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
        HTTPEndpoint("/ui", summary: "the status page", answer: Page.response),
        HTTPEndpoint("/ui/style.css", summary: "the style sheet of the status page") { _, _ in
            HTTPResponse(status: 200, type: "text/css; charset=utf-8", body: PackageResources.style_css)
        },
        HTTPEndpoint("/ui/script.js", summary: "the script that refreshes the status page") { _, _ in
            HTTPResponse(
                status: 200, type: "text/javascript; charset=utf-8", body: PackageResources.script_js)
        },
    ]

    /// The paths that change something in Patroni, and what does that here.
    static let commands = [
        "/config": "matriarch config set KEY=VALUE", "/switchover": "matriarch switchover",
        "/failover": "matriarch failover", "/restart": "matriarch restart",
        "/reinitialize": "matriarch reinit NODE", "/reload": "systemctl reload matriarchd",
    ]

    /// The row for a path. Paths are matched whole: a monitor that asks for something else must not get a
    /// 200.
    static func find(_ path: String) -> HTTPEndpoint? { all.first { $0.paths.contains(path) } }

    /// A row that answers 200 or 503, and says in the body how the node is. The last text is the summary.
    private static func check(
        _ words: String..., passes: @escaping @Sendable (HealthCheck) -> Bool
    ) -> HTTPEndpoint {
        HTTPEndpoint(paths: Array(words.dropLast()), summary: words.last ?? "") { report, request in
            let isPassing = passes(HealthCheck(report: report, request: request))
            return .json(isPassing ? 200 : 503, PatroniDocuments.node(report, request.now))
        }
    }

    private static func status(_ report: HTTPReport, _ request: HTTPRequest) -> HTTPResponse {
        var status = report.status
        status.writable = status.writable && request.now < min(report.validUntil, report.statusWritableUntil)
        return .json(200, encode(DatedStatus(status)))
    }

    private static func metrics(_ report: HTTPReport, _ request: HTTPRequest) -> HTTPResponse {
        let scrape = Scrape(report: report, now: request.now, process: .now())
        var text = Exposition()
        for metric in Metric.all { text.add(metric, scrape) }
        if let statistics = scrape.statistics { text.add(statistics.scrape()) }
        return HTTPResponse(status: 200, type: "text/plain; version=0.0.4; charset=utf-8", body: text.bytes)
    }

    private struct AnyEvent: Encodable {
        let event: any ShownEvent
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
        // Positions such as 0/5000148 are to be read by people and simple scripts too.
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            return Array(try encoder.encode(value)) + [UInt8(ascii: "\n")]
        } catch {
            // Only an infinite number in a report could do that.
            return Array("{\"error\":\"internal error: the status could not be encoded as JSON\"}\n".utf8)
        }
    }
}
