import Consensus
import Control
import FoundationEssentials
import Platform
import Supervision
import TestSupport
import Testing

@testable import matriarchd

@Suite struct EventJournalTests {
    private let directory: TemporaryDirectory
    private let loop: EventLoop

    init() throws {
        directory = try TemporaryDirectory("events")
        loop = try EventLoop()
    }

    private func record(_ kind: String, _ text: String = "") -> EventRecord {
        EventRecord(at: .zero, term: 1, member: MemberID("pg1"), kind: kind, level: .info, text: text)
    }

    private func lines(_ count: Int, _ record: EventRecord) throws -> String {
        let line = String(decoding: try JSONEncoder().encode(LoggedEvent(record)), as: UTF8.self)
        return String(repeating: line + "\n", count: count)
    }

    private func journal() throws -> EventJournal {
        try EventJournal(directory: directory.path, loop: loop)
    }

    @Test func theHistoryGoesOnOverAFullFileAndARestart() throws {
        let long = record("note", String(repeating: "x", count: 8000))
        try directory.write(try lines(EventJournal.fileLimit / 8000, long), to: "events.jsonl")
        let before = try journal()
        for kind in ["first", "second"] { before.append(record(kind)) }
        waitUntil("both files are written") {
            Files.exists(directory.file("events.jsonl.1"))
                && (try? directory.read("events.jsonl"))?.hasSuffix("\n") == true
        }
        let kinds = try journal().newest.map(\.kind)
        #expect(kinds.suffix(3) == ["note", "first", "second"])
    }

    @Test func strangersWhoAreRefusedDoNotPushTheRestOut() throws {
        let text = try lines(1, record("open")) + lines(EventJournal.memoryLimit, record("peer-refused"))
        try directory.write(text, to: "events.jsonl")
        let newest = try journal().newest
        #expect(newest.first?.kind == "open" && newest.last?.kind == "peer-refused")
    }

    @Test func aHistoryThatCannotBeReadIsNoReasonNotToStart() throws {
        try Files.makeDirectory(directory.file("events.jsonl.1"))
        try directory.write(try lines(1, record("open")), to: "events.jsonl")
        #expect(try journal().newest.map(\.kind) == ["open"])
    }

    @Test func whoFollowsForLongHearsNothingTwiceAndNothingOld() {
        var follower = EventFollower(node: nil, since: "2026")
        var far = LoggedEvent(record("open"), time: "2026-01-01")
        far.node = "pg2"
        #expect(follower.news(in: [LoggedEvent(record("open"), time: "2025-01-01"), far]) == [far])
        let own = (0...EventFollower.seenLimit).map { LoggedEvent(record("note", "\($0)"), time: "2026-02") }
        #expect(own.allSatisfy { follower.isNews($0) })
        // pg2 is silent for once.
        #expect(follower.news(in: own.suffix(5)).isEmpty)
        #expect(follower.seen.count == 6)
        #expect(follower.news(in: own.suffix(5) + [far]).isEmpty)
    }

    @Test func whoeverToldOnlyThePartThatFitsIsNamed() {
        func events(_ node: String, _ count: Int) -> [LoggedEvent] {
            var event = LoggedEvent(record("open"), time: "2026-12-17T06:00:00.000Z")
            event.node = node
            return [LoggedEvent](repeating: event, count: count)
        }
        let told =
            events("pg1", PeerRequestDispatcher.eventLimit) + events("pg2", PeerRequestDispatcher.eventLimit)
        let cut = ControlHandler.cut(told + events("pg3", 7), asking: "pg1")
        #expect(cut.map(\.name) == ["pg2"] && cut.first?.oldest == "2026-12-17T06:00:00.000Z")
    }
}
