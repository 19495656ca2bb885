import Glibc
import TestSupport
import Testing

@testable import Platform

struct LogTests {
    @Test func aLineForTheJournalBeginsWithItsLevel() {
        let line = LogWriter.line(
            .warning, "lost the lease", [("term", "4"), ("why", "no acks")], journal: true)
        #expect(line == "<4>lost the lease term=4 why=\"no acks\"\n")
    }

    @Test func aLineForPeopleBeginsWithTimeAndWord() {
        let line = LogWriter.line(.error, "two\nlines", [("q", "say \"hi\""), ("e", "")], journal: false)
        #expect(line.dropFirst(25) == "error: two\\nlines q=\"say \\\"hi\\\"\" e=\"\"\n")
    }

    @Test func theJournalGetsEachFieldAsItsOwn() {
        let line = Array("<5>elected term=4\n".utf8)
        let fields = LogWriter.journalFields(.notice, line, [("term", "4"), ("frozen-ms", "1.5")])
        #expect(
            fields.map { String(decoding: $0, as: UTF8.self) } == [
                "MESSAGE=elected term=4", "PRIORITY=5", "MATRIARCH_TERM=4", "MATRIARCH_FROZEN_MS=1.5",
            ])
    }

    @Test func aLineOfJSONIsOneObject() {
        let line = LogWriter.line(
            .error, "two\nlines \"x\" \u{1}", [("why", "a\\b")], journal: false, json: true)
        #expect(line.hasPrefix("{\"time\":\"20"))
        #expect(
            line.hasSuffix(
                #","level":"error","text":"two\nlines \"x\" \u0001","why":"a\\b"}"# + "\n"), "\(line)")
    }

    @Test func aComplaintSaysHowManyWereHeldBack() {
        var complaint = ThrottledWarning()
        let said = ([0, 1, 9, 10, 20] as [Int64]).map { second in
            complaint.admit(at: .zero + .seconds(second))?.map { "\($0)=\($1)" }
        }
        #expect(said == [[], nil, nil, ["held_back=2"], []])
    }

    /// A reader that does not read must not hold up the writer; the loss is told once it reads again.
    @Test func aStuckReaderCostsLinesButNeverTime() throws {
        var ends: [Int32] = [-1, -1]
        #expect(pipe(&ends) == 0)
        let writer = LogWriter(descriptor: ends[1], capacity: 100)
        let text = String(repeating: "x", count: 1000)
        // Nobody reads yet, so a writer that waited would never get past this.
        for _ in 0..<2000 { writer.write(.info, text, []) }
        #expect(fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0)
        var read = ""
        var buffer = [UInt8](repeating: 0, count: 65_536)
        func drain() {
            let count = Glibc.read(ends[0], &buffer, buffer.count)
            read += String(decoding: buffer[..<max(0, count)], as: UTF8.self)
        }
        waitUntil("all that was kept is written, and the loss is told") {
            drain()
            return !writer.isBusy && read.contains("log lines were dropped lines=")
        }
        for end in ends { close(end) }
    }
}
