import Consensus
import Testing

@testable import Control
@testable import Supervision
@testable import matriarch

@Suite struct StoryTests {
    private func event(
        _ second: Double, _ node: String, _ term: Term, _ kind: String, _ text: String = "",
        level: EventRecord.Level = .notice, cause: EventRecord.TakeoverCause? = nil,
        from former: MemberID? = nil, phases: [(String, Double)] = []
    ) -> LoggedEvent {
        var record = EventRecord(
            at: .zero, term: term, member: MemberID(node), kind: kind, level: level, text: text,
            phases: phases.map { .init(name: $0.0, milliseconds: $0.1) })
        (record.cause, record.former) = (cause, former)
        let milliseconds = Int((second * 1000).rounded())
        let (whole, rest) = (milliseconds / 1000, String(milliseconds % 1000 + 1000).dropFirst())
        return LoggedEvent(
            record, time: "2026-12-17T06:0\(whole / 60):\(String(whole % 60 + 100).dropFirst()).\(rest)Z")
    }

    /// pg1 is lost in second 60, pg2 takes over in second 65.6.
    private var loss: [LoggedEvent] {
        [
            event(1, "pg1", 1, "open", cause: .founded),
            event(50, "pg3", 1, "wal-space-low", "pg3: little room", level: .alarm),
            event(65.1, "pg2", 2, "elected", "pg2 leads in term 2"),
            event(65.2, "pg3", 2, "freeze", level: .info),
            event(65.3, "pg2", 2, "promote", "promoting pg2 on timeline 2"),
            event(65.4, "pg2", 2, "failed", "something odd", level: .warning),
            event(
                65.6, "pg2", 2, "open", "pg2 takes writes", cause: .leaderLost, from: "pg1",
                phases: [
                    ("detected", 5000), ("elected", 100), ("frozen", 100), ("promoted", 300), ("open", 100),
                ]),
            event(66, "pg3", 2, "follow", level: .info),
            event(67, "pg3", 2, "sessions-moved"),
            event(300, "pg2", 2, "paused", "paused", level: .warning),
        ]
    }

    @Test func aFailoverIsOneStoryAndNothingUrgentIsHidden() throws {
        let folded = HistoryEntry.folded(loss)
        let stories = folded.compactMap { entry -> TakeoverSummary? in
            if case .story(let story) = entry { story } else { nil }
        }
        let rest = folded.compactMap { entry -> String? in
            if case .event(let event) = entry { event.kind } else { nil }
        }
        #expect(rest == ["wal-space-low", "failed", "sessions-moved", "paused"])
        let story = try #require(stories.last)
        #expect(stories.count == 2 && story.former == "pg1" && story.milliseconds == 5600)
        #expect(story.text == "pg2 took over from pg1: pg1 stopped responding")
        #expect(story.events.map(\.kind) == ["elected", "freeze", "promote", "failed", "follow"])
        let shown = EventsView(screen: TerminalFormatter(hasColours: false, width: nil)).lines(.story(story))
        #expect(
            shown.count == 2
                && shown[1].contains("5600 ms without writes: detection 5000 ms, election 100 ms"))
    }

    @Test func whatWasWrongIsToldInTheWordsOfWhoLostTheRole() throws {
        let events = [
            event(1, "pg1", 1, "open", cause: .founded),
            event(60, "pg1", 1, "postgres-ended", "Postgres on pg1 has ended: signal 9"),
            event(
                60.3, "pg2", 2, "open", cause: .givenUp, from: "pg1",
                phases: [("elected", 100), ("open", 100)]),
        ]
        guard case .story(let story)? = HistoryEntry.folded(events).last else {
            Issue.record("no story")
            return
        }
        #expect(story.text == "pg2 took over from pg1: Postgres on pg1 has ended: signal 9")
    }

    @Test func eachOfTwoCrashesInARowIsTheCauseOfItsOwnTakeover() {
        let events = [
            event(60, "pg1", 1, "postgres-ended", "Postgres on pg1 has exited"),
            event(60.3, "pg2", 2, "open", cause: .givenUp, from: "pg1", phases: [("open", 200)]),
            event(70, "pg2", 2, "postgres-ended", "Postgres on pg2 has exited"),
            event(70.3, "pg1", 3, "open", cause: .givenUp, from: "pg2", phases: [("open", 200)]),
        ]
        let texts = HistoryEntry.folded(events).map {
            if case .story(let story) = $0 { story.text } else { "" }
        }
        #expect(
            texts == [
                "pg2 took over from pg1: Postgres on pg1 has exited",
                "pg1 took over from pg2: Postgres on pg2 has exited",
            ])
    }

    @Test func aTakeoverShowsTheDowntimeUpToItsFirstCommit() {
        var opening = event(10, "pg1", 2, "open", cause: .returned)
        var record = event(13, "pg1", 2, "downtime", cause: .returned)
        opening.downtime = Outage(milliseconds: 8000, isLowerBound: true)
        record.downtime = Outage(milliseconds: 11_000, isLowerBound: false)
        let stall = event(20, "pg1", 2, "downtime")
        let merged = LoggedEvent.merged([[opening, record, stall]])
        #expect(merged.map(\.kind) == ["open", "downtime"] && merged[0].downtime == record.downtime)
        #expect(HistoryEntry.folded(merged).last == .event(stall))
    }

    /// pg2's clock is 0.4 s behind: its election must not come before the end of the term that it ended.
    @Test func whereClocksDifferTheTermDecides() {
        let old = [event(10, "pg1", 1, "a"), event(20.3, "pg1", 1, "b")]
        let new = [event(5, "pg2", 0, "start"), event(20.1, "pg2", 2, "c"), event(30, "pg2", 2, "d")]
        #expect(LoggedEvent.merged([new, old]).map(\.kind) == ["start", "a", "b", "c", "d"])
    }

    /// A wish may be dropped before the command looks for the first time.
    @Test func aSwitchoverThatWasDroppedAtOnceIsSeenAsAbandoned() {
        func status(_ index: UInt64) -> StatusReport {
            var report = StatusReport(cluster: "main", node: "pg1")
            (report.term, report.primary, report.writable) = (3, "pg1", true)
            report.document = Version(term: 3, index: index)
            return report
        }
        var story = SwitchoverProgressReporter(
            before: status(5), target: "pg2", requested: Version(term: 3, index: 6))
        #expect(story.see(status(5)).isEmpty && !story.wasAbandoned(status(5)))
        #expect(story.see(status(7)).isEmpty && story.wasAbandoned(status(7)))
    }

    /// A new clone takes longer than anybody waits for a failover.
    @Test func whoWasIllBeforeIsNotWaitedFor() {
        func status(_ term: UInt64, _ primary: String) -> StatusReport {
            var report = StatusReport(cluster: "main", node: "pg1")
            (report.term, report.primary, report.writable) = (term, primary, true)
            report.members = ["pg1", "pg2", "pg3"].map { name in
                var line = StatusReport.MemberStatus(
                    name: name, state: name == "pg3" ? .cloning : .started,
                    role: name == primary ? .primary : .replica, region: "iad", voter: true, address: name,
                    checks: .init(total: 3), reachable: true, createdSeconds: 1)
                line.serving = name != "pg3"
                return line
            }
            return report
        }
        var story = SwitchoverProgressReporter(
            before: status(3, "pg1"), target: "pg2", requested: Version.none)
        for (index, awaited) in [(0, "pg1"), (2, nil)] {
            var slow = status(4, "pg2")
            slow.members[index].isProgressing = true
            #expect(story.progressing(in: slow)?.name == awaited)
        }
        #expect(story.see(status(4, "pg2")).last == "Failover complete" && story.isComplete)
    }

    @Test func aSwitchoverEndsWithThePrimaryAndTheMeasuredDowntime() {
        func opening(_ node: String, _ term: Term, _ milliseconds: Int64?, atLeast: Bool = false)
            -> LoggedEvent
        {
            var opening = event(1, node, term, "open", cause: .switchover, phases: [("promoted", 70)])
            opening.downtime = milliseconds.map { Outage(milliseconds: $0, isLowerBound: atLeast) }
            return opening
        }
        func summary(_ events: LoggedEvent...) -> String {
            SwitchoverProgressReporter.summary(primary: "pg2", term: 4, events: events)
        }
        let plain = "pg2 is now the primary."
        let (earlier, other) = (opening("pg2", 2, 900), opening("pg1", 4, 800))
        #expect(summary(earlier, other, opening("pg2", 4, 412)) == "\(plain) Writes were paused for 412 ms.")
        let long = opening("pg2", 4, 12_300, atLeast: true)
        #expect(summary(long) == "\(plain) Writes were paused for at least 12.3 s.")
        #expect(summary() == plain && summary(earlier, other) == plain)
        #expect(summary(opening("pg2", 4, nil)) == plain)
    }
}
