import Platform
import Supervision
import Testing

@testable import HTTP

/// The answers by themselves, without a socket.
struct EndpointTests {
    private static func ask(_ node: NodeState, _ path: String, _ arguments: [(String, String)] = [])
        -> HTTPResponse?
    {
        let pairs = arguments.map { (name: $0.0, value: $0.1) }
        let request = HTTPRequest(path: path, arguments: pairs, now: BootClock.now())
        return Endpoints.find(path)?.answer(node.report, request)
    }

    private static let standbys: Set<NodeState> = [
        .replica, .syncStandby, .quorumStandby, .replicaCatchingUp,
    ]
    private static let streaming: Set<NodeState> = [.replica, .syncStandby, .quorumStandby]
    private static let stuck: Set<NodeState> = [.stuckPrimary, .unknown]

    /// Which nodes answer 200; all others 503.
    static let table: [(paths: [String], arguments: [(String, String)], passing: Set<NodeState>)] = [
        (["/", "/primary", "/read-write", "/master", "/leader"], [], [.primary]),
        (["/standby-leader", "/standby_leader"], [], []),
        (["/replica"], [], standbys),
        (["/replica"], [("lag", "1MB")], streaming),
        (["/replica"], [("lag", "999")], []),
        (["/replica"], [("lag", "1GB")], standbys),
        (["/replica"], [("lag", "much")], []),
        (["/replica"], [("replication_state", "streaming")], streaming),
        (["/replica"], [("replication_state", "in archive recovery")], []),
        (["/replica"], [("tag_zone", "a")], standbys),
        (["/replica"], [("tag_zone", "a"), ("tag_clonefrom", "true"), ("lag", "1MB")], streaming),
        (["/replica"], [("tag_zone", "b")], []),
        (["/replica"], [("tag_rack", "a")], []),
        (["/read-only"], [], standbys.union([.primary])),
        (["/read-only"], [("lag", "1MB"), ("tag_zone", "b")], [.primary]),
        (["/sync", "/synchronous"], [], [.syncStandby]),
        (["/quorum"], [], [.syncStandby, .quorumStandby]),
        (["/async", "/asynchronous"], [], [.replica, .replicaCatchingUp]),
        (["/read-only-sync", "/read-only-synchronous"], [], [.primary, .syncStandby]),
        (["/read-only-quorum"], [], [.primary, .syncStandby, .quorumStandby]),
        (
            ["/health"], [],
            Set(NodeState.allCases).subtracting(stuck)
                .subtracting([.starting, .stopped, .witness, .fenced, .joining])
        ),
        (["/liveness"], [], Set(NodeState.allCases).subtracting(stuck)),
        (["/readiness"], [], streaming.union([.primary, .outOfBalance, .promoted])),
        (["/readiness"], [("lag", "10")], [.primary]),
        (
            ["/readiness"], [("lag", "10"), ("mode", "write")],
            streaming.union([.primary, .outOfBalance, .promoted])
        ),
        (
            ["/patroni", "/cluster", "/history", "/status", "/metrics", "/events"], [],
            Set(NodeState.allCases)
        ),
        (["/explain"], [], Set(NodeState.allCases).subtracting([.stuckPrimary, .unknown])),
    ]

    @Test("Each check passes for exactly its nodes", arguments: table.indices)
    func checks(row: Int) {
        let (paths, arguments, passing) = Self.table[row]
        for path in paths {
            for node in NodeState.allCases {
                let status = Self.ask(node, path, arguments)?.status
                #expect(status == (passing.contains(node) ? 200 : 503), "\(path) \(arguments) of \(node)")
            }
        }
    }

    @Test("Every endpoint is in the table above, or has tests of its own")
    func completeness() {
        let tested = Set(Self.table.flatMap(\.paths))
        for path in Endpoints.all.flatMap(\.paths)
        where !["/flycheck/", "/ui", "/lsn", "/config"].contains(where: path.hasPrefix) {
            #expect(tested.contains(path), "\(path) is not tested")
        }
    }

    @Test(
        "A Postgres that does not run is not called running",
        arguments: [(NodeState.fenced, "stopped"), (.joining, "starting"), (.replica, "running")])
    func patroniState(node: NodeState, state: String) throws {
        let text = String(decoding: try #require(Self.ask(node, "/patroni")?.body), as: UTF8.self)
        #expect(text.contains("\"state\":\"\(state)\""), "\(text)")
    }

    @Test("The primary belongs to the synchronous set, but is not reported as a standby")
    func primaryIsNoStandby() throws {
        var report = NodeState.primary.report
        report.copy = .required
        let request = HTTPRequest(path: "/patroni", arguments: [], now: BootClock.now())
        let body = try #require(Endpoints.find("/patroni")?.answer(report, request).body)
        let text = String(decoding: body, as: UTF8.self)
        #expect(text.contains(#""role":"primary""#) && !text.contains(#"_standby":true"#), "\(text)")
    }

    @Test("A standby reports whether its replay is paused", arguments: [false, true])
    func pausedReplay(_ isPaused: Bool) throws {
        var report = NodeState.quorumStandby.report
        let own = try #require(report.status.members.firstIndex { $0.name == report.status.node })
        report.status.members[own].isReplayPaused = isPaused ? true : nil
        let request = HTTPRequest(path: "/patroni", arguments: [], now: BootClock.now())
        let body = try #require(Endpoints.find("/patroni")?.answer(report, request).body)
        let text = String(decoding: body, as: UTF8.self)
        #expect(text.contains(#""paused":\#(isPaused)"#), "\(text)")
    }

    @Test("What scripts read of Patroni's JSON is there")
    func patroniDocuments() throws {
        let primary = String(decoding: try #require(Self.ask(.primary, "/patroni")?.body), as: UTF8.self)
        for part in [
            #""state":"running""#, #""role":"primary""#, #""server_version":150018"#, #""timeline":5"#,
            #""xlog":{"location":83886408}"#, #""scope":"main""#, #""zone":"a""#, #""clonefrom":true"#,
        ] { #expect(primary.contains(part), "\(part) in \(primary)") }
        let standby = String(
            decoding: try #require(Self.ask(.quorumStandby, "/patroni")?.body), as: UTF8.self)
        for part in [
            #""quorum_standby":true"#, #""replication_state":"streaming""#,
            #""received_location":83886408"#, #""replayed_location":83885408"#,
        ] { #expect(standby.contains(part), "\(part) in \(standby)") }
        let only = String(decoding: try #require(Self.ask(.syncStandby, "/quorum")?.body), as: UTF8.self)
        for part in [#""quorum_standby":true"#, #""sync_standby":true"#] {
            #expect(only.contains(part), "\(part) in \(only)")
        }
        let cluster = String(decoding: try #require(Self.ask(.primary, "/cluster")?.body), as: UTF8.self)
        for part in [
            #""role":"leader","state":"running""#, #""host":"10.0.0.1""#, #""port":5433"#, #""scope":"main""#,
        ] { #expect(cluster.contains(part), "\(part) in \(cluster)") }
    }

    @Test(
        "Fly reads the role in one word",
        arguments: [
            (NodeState.primary, UInt32(200), "primary"), (.primaryWithoutLease, 500, "zombie"),
            (.stuckPrimary, 500, "unknown"), (.replica, 200, "replica"), (.witness, 200, "witness"),
            (.stopped, 500, "unknown"), (.unknown, 500, "unknown"),
        ])
    func flyRole(node: NodeState, status: UInt32, word: String) {
        #expect(Self.ask(node, "/flycheck/role") == .text(status, word))
    }

    @Test(arguments: [(NodeState.primary, true), (.primaryWithoutLease, false), (.stuckPrimary, false)])
    func statusSaysWritableOnlyWhileTheLeaseLasts(node: NodeState, writable: Bool) throws {
        let response = try #require(Self.ask(node, "/status"))
        let text = String(decoding: response.body, as: UTF8.self)
        #expect(response.status == 200)
        #expect(text.contains("\"writable\":\(writable)"))
        #expect(text.contains("\"cluster\":\"main\""))
        #expect(text.contains("\"lsn\":\"0/5000148\""), "positions are written as Postgres does")
    }

    @Test(arguments: [
        ("0", UInt64(0)), ("1048576", 1 << 20), ("16MB", 16 << 20), ("1 GB", 1 << 30), ("2kb", 2048),
        ("7B", 7),
    ])
    func sizesAreReadAsInPostgresqlConf(text: String, bytes: UInt64) {
        #expect(HealthCheck.bytes(text) == bytes)
    }

    @Test(arguments: ["", "MB", "-1", "1.5MB", "1XB", "99999999999999999999", "99999999999TB", "１"])
    func whatIsNoSizeIsNone(text: String) {
        #expect(HealthCheck.bytes(text) == nil)
    }
}
