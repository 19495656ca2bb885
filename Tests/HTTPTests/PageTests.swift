import Platform
import TestSupport
import Testing

@testable import HTTP
@testable import Supervision

/// The page, and what its script adds.
struct PageTests {
    private static func page(_ report: AgentStateSnapshot) throws -> String {
        let request = HTTPRequest(path: "/ui", now: BootClock.now())
        let response = try #require(Endpoints.find("/ui")?.answer(report, request))
        return String(decoding: response.body, as: UTF8.self)
    }

    @Test(
        "Its headline answers whether writes work",
        arguments: [
            (NodeState.primary, "Writes work"), (.primaryWithoutLease, "Writes are blocked"),
            (.stuckPrimary, "The agent of pg1 hangs"), (.unknown, "The agent of pg1 hangs"),
        ])
    func headline(state: NodeState, text: String) throws {
        #expect(try Self.page(state.report).contains("<h1>\(text)</h1>"))
    }

    @Test("Each member's page shows how long the primary's lease lasts, and never one that is over")
    func lease() throws {
        #expect(try Self.page(.healthy(.primary)).contains("id=\"lease\""))
        var report = AgentStateSnapshot.healthy(.replica)
        report.status.leaseLeftMilliseconds = 3200
        #expect(try Self.page(report).contains("data-left=\"3.2\""))
        report = .healthy(.primary)
        report.status.leaseLeftMilliseconds = 3200
        report.leaseUntil = .distantPast
        #expect(try !Self.page(report).contains("id=\"lease\""))
    }

    /// The third member streams WAL from the second, its region's cascading standby.
    private static var relayed: AgentStateSnapshot {
        var report = AgentStateSnapshot.healthy(.primary)
        for (name, upstream) in [("pg2", "pg1"), ("pg3", "pg2")] {
            var line = report.status.members[0]
            line.name = name
            line.role = .replica
            line.lagBytes = 0
            line.upstream = upstream
            report.status.members.append(line)
        }
        return report
    }

    @Test("A member fed by a cascading standby follows that, and not the primary")
    func relay() throws {
        let page = try Self.page(Self.relayed)
        for upstream in ["pg1", "pg2"] {
            #expect(page.contains("data-follows=\"\(upstream)\""), "\(upstream) in \(page)")
            #expect(page.contains("follows \(upstream), up to date"), "\(upstream) in \(page)")
        }
    }

    @Test("A thread begins at the upstream, also without a primary", .requiresTools("chromium"))
    func threads() throws {
        var report = Self.relayed
        report.status.primary = nil
        let served = try ServedReport(report)
        let profile = try TemporaryDirectory("browser")
        let browser = try ChildProcess.run(
            "/usr/bin/chromium",
            [
                "--headless=new", "--no-sandbox", "--disable-gpu", "--user-data-dir=\(profile.path)",
                "--virtual-time-budget=1000", "--dump-dom", "http://127.0.0.1:\(served.port)/ui",
            ], until: .after(.seconds(60)), captureLimit: 1 << 20)
        #expect(
            browser.output.contains(#/id="threads"[^>]*><path [^>]*d="M/#),
            "\(browser.output)\(browser.error)")
    }

    @Test("Nothing that somebody named can become part of it")
    func escaping() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        let evil = "<script>alert('\"&')</script>"
        report.status.cluster = evil
        report.status.members[0].region = evil
        report.status.members[0].serving = false
        report.status.members[0].reason = evil
        let page = try Self.page(report)
        #expect(!page.contains("<script>alert"))
        #expect(page.contains("&lt;script&gt;alert(&#39;&quot;&amp;&#39;)&lt;/script&gt;"))
    }

    private struct Event: DisplayableEvent {
        var time = "2026-12-17T03:00:07.123Z"
        var node: String
        var kind = EventKind.open.rawValue
        var level = "notice"
        var text: String
        var phases: [EventRecord.Phase] = []
    }

    @Test("The time of an event has its zone")
    func zone() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        report.clusterEvents = { [Event(node: "pg3", text: "pg3 took over from pg1")] }
        #expect(try Self.page(report).contains(">03:00:07 UTC</time>"))
    }

    @Test("Refused commands are not shown, and do not push a failover out of the history")
    func refusedCommands() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        let typo = Event(node: "pg1", kind: "refused", level: "warning", text: "pg9 is not a member")
        report.clusterEvents = {
            [Event(node: "pg3", text: "pg3 took over from pg1")] + Array(repeating: typo, count: 20)
        }
        let page = try Self.page(report)
        #expect(page.contains("pg3 took over from pg1") && !page.contains("pg9"), "\(page)")
    }

    @Test("It says why, and what happened on all members")
    func history() throws {
        var report = AgentStateSnapshot.healthy(.primary)
        report.clusterEvents = { [Event(node: "pg3", text: "pg3 took over from pg1")] }
        report.explain = {
            ClusterExplanation(
                cluster: "main", node: "pg1", term: 7, primary: "pg1", writable: true, summary: "",
                reasons: ["it was elected"], blockages: [],
                members: [.init(name: "pg2", canLead: false, reasons: ["tagged nofailover"])],
                losses: [
                    .init(
                        lost: ["pg1"], outcome: .takeover, successors: ["pg3"], bearsAnother: false,
                        text: "pg3 would take over")
                ])
        }
        let page = try Self.page(report)
        for part in ["pg3 took over from pg1", "no: tagged nofailover", "pg3 would take over"] {
            #expect(page.contains(part), "\(part) in \(page)")
        }
    }

    @Test("It asks nobody else for anything")
    func nothingFromOutside() throws {
        let page = try Self.page(.healthy(.primary))
        for match in page.matches(of: #/(?:src|href)="([^"]*)"/#) {
            let target = match.output.1
            #expect(
                target.hasPrefix("/") || target.hasPrefix("#") || target.hasPrefix("http://10.0.0.1:5500/ui"))
        }
        for path in ["/ui/style.css", "/ui/script.js"] {
            let body =
                Endpoints.find(path)?.answer(.healthy(.primary), HTTPRequest(path: path, now: .zero)).body
                ?? []
            let text = String(decoding: body, as: UTF8.self)
            #expect(text.count > 1000)
            #expect(!text.replacing("http://www.w3.org/2000/svg", with: "").contains("://"), "\(path)")
        }
    }
}
