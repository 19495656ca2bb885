internal import Platform
internal import Supervision

/// Renders the cluster's status page, `/ui`, as HTML that is complete without JavaScript.
///
/// With JavaScript, the page fetches itself again every second and replaces the parts that have changed. All
/// rendering is therefore done here, and none in the script.
struct StatusPage {
    let report: AgentStateSnapshot
    let now: Instant

    private var status: StatusReport { report.status }
    var isValid: Bool { report.isValid(at: now) }
    private var isWritable: Bool {
        isValid && status.writable && now < report.statusWritableUntil
    }

    static func response(_ report: AgentStateSnapshot, _ request: HTTPRequest) -> HTTPResponse {
        report.onPageRequest?()
        let page = StatusPage(report: report, now: request.now)
        return HTTPResponse(status: 200, type: "text/html; charset=utf-8", body: Array(page.html.text.utf8))
    }

    /// The page's Content-Security-Policy. It forbids loading anything from another origin, even if a
    /// member's name or a message were to inject HTML.
    private static let policy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'"

    var html: HTML {
        """
        <!doctype html>
        <html lang="en">
        <head>
        <meta charset="utf-8">
        <meta name="viewport" content="width=device-width, initial-scale=1">
        <meta http-equiv="Content-Security-Policy" content="\(Self.policy)">
        <title>\(status.cluster): \(verdict.title)</title>
        <link rel="stylesheet" href="/ui/style.css">
        <script src="/ui/script.js" defer></script>
        <noscript><meta http-equiv="refresh" content="5"></noscript>
        </head>
        <body>
        <a class="skip" href="#members">Skip to the members</a>
        <header><p>Cluster <strong>\(status.cluster)</strong>, as <strong>\(status.node)</strong> sees it</p>
        <p id="pulse" class="still">\(WallClock.iso8601().prefix(19)) UTC</p></header>
        <main>
        <div aria-live="polite">\(verdictBox)</div>
        \(problemList())
        \(facts)
        \(cluster)
        \(why)
        \(events)
        </main>
        <footer><a href="/status">status</a> <a href="/metrics">metrics</a> <a href="/events">events</a>
        This page is read-only. Use the <code>matriarch</code> command to make changes.</footer>
        </body>
        </html>

        """
    }

    // MARK: Overall verdict

    /// The headline of the page, which says whether writes work. `tone` is the CSS class that sets its
    /// colour.
    private struct StatusHeadline {
        let tone: String
        let title: String
        let text: String
    }

    private var verdict: StatusHeadline {
        guard isValid else {
            return StatusHeadline(
                tone: "bad", title: "The agent of \(status.node) hangs",
                text: "The agent is not responding, so this page is out of date. For the current state, "
                    + "open this page on another member. Then restart matriarchd on \(status.node).")
        }
        if let target = status.switchoverTo {
            return StatusHeadline(
                tone: "wait", title: "\(target) is becoming the primary",
                text: "A planned switchover is in progress. Writes are paused briefly.")
        }
        if let summary = status.sourceSummary {
            return StatusHeadline(
                tone: status.followsSource ? "good" : "bad", title: "This is a read-only standby cluster",
                text: "It accepts no writes until it is promoted. Current state: \(summary).")
        }
        guard let primary = status.primary else {
            return StatusHeadline(
                tone: "bad", title: "Writes are waiting: there is no primary",
                text: "New connections to port 5432 wait for a primary, "
                    + "and are refused if none is available in time.")
        }
        guard isWritable else {
            return StatusHeadline(
                tone: "bad", title: "Writes are blocked",
                text: "\(primary) is the primary, but no recent test write has succeeded on it."
            )
        }
        let alarms = status.problemList.count { $0.severity == .alarm }
        let text = "\(primary) is the primary. \(durability)"
        if status.readOnly != nil {
            return StatusHeadline(tone: "bad", title: "Applications can only read", text: text)
        }
        if alarms == 0 { return StatusHeadline(tone: "good", title: "Writes work", text: text) }
        let count = alarms == 1 ? "is an alarm" : "are \(alarms) alarms"
        return StatusHeadline(tone: "wait", title: "Writes work, but there \(count)", text: text)
    }

    private var durability: String {
        let synchronous = status.synchronous
        guard synchronous.need > 0 else {
            return "Replication is asynchronous: a failover may lose the newest commits."
        }
        let standbys = synchronous.standbys
        let who =
            synchronous.need >= standbys.count ? list(standbys) : "\(synchronous.need) of \(list(standbys))"
        return "Each commit is replicated to \(who) before it is acknowledged."
    }

    private func list(_ names: [String]) -> String {
        guard names.count > 1, let last = names.last else { return names.first ?? "" }
        return names.dropLast().joined(separator: ", ") + " and " + last
    }

    private var verdictBox: HTML {
        let verdict = verdict
        return """
            <section id="verdict" class="\(verdict.tone)"><h1>\(verdict.title)</h1>
            <p>\(verdict.text)</p>\(scheduled)</section>
            """
    }

    private var scheduled: [HTML] {
        (status.scheduled ?? []).map { "<p>Scheduled: \($0.text) at \($0.time).</p>" }
    }

    // MARK: Key figures

    private var facts: HTML {
        let voters = status.members.filter(\.voter)
        let there = voters.count(where: \.reachable)
        return """
            <dl id="facts" class="facts">\(lease)
            <div><dt>Voters reachable</dt><dd>\(there) of \(voters.count)</dd></div>
            <div><dt>Voter failures still tolerated</dt><dd>\(spare(there, of: voters.count))</dd></div>
            <div><dt>Election term</dt><dd>\(status.term)</dd></div>
            <div><dt>Timeline</dt><dd>\(status.timeline.map(String.init) ?? "none yet")</dd></div>
            \(newestBackup)</dl>
            """
    }

    private func spare(_ there: Int, of all: Int) -> String {
        let left = there - (all / 2 + 1)
        return left < 0 ? "the quorum is lost" : String(left)
    }

    /// The time left on the primary's lease (its permission to accept writes), in seconds; nil if it is
    /// unknown. The value is exact only on the primary. Other members show the last value that they received.
    private var leaseLeft: Double? {
        if report.leaseUntil > now { return (report.leaseUntil - now) / .seconds(1) }
        guard isValid, status.primary != status.node else { return nil }
        return status.leaseLeftMilliseconds.map { Double($0) / 1000 }
    }

    private var lease: HTML {
        guard let leaseLeft else { return .none }
        let left = NumberFormatting.fixed(leaseLeft, 1)
        let whole = NumberFormatting.fixed(report.leaseSeconds, 1)
        return """
            <div><dt>Time left on the primary's lease</dt><dd><meter id="lease" min="0" max="\(whole)" low="\
            \(NumberFormatting.fixed(report.leaseSeconds / 2, 1))" value="\(left)" \
            data-left="\(left)"></meter>\
            <span id="lease-left">\(left) s</span></dd></div>
            """
    }
}
