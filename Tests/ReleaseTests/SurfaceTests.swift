import Control
import FoundationEssentials
import Testing

/// Nothing goes that a release has offered to users and their scripts. More may come.
@Suite struct SurfaceTests {
    private let recording = Recording.newest

    @Test func nothingThatWasReleasedIsGone() throws {
        let present = Set(try Surface.lines())
        #expect(try recording.lines(of: "surface.txt").filter { !present.contains($0) } == [])
    }

    /// A part of `Surface` that finds nothing would record nothing, and then guard nothing.
    @Test func theRecordingHasEveryPart() throws {
        let parts = Set(try recording.lines(of: "surface.txt").map { $0.prefix { $0 != " " } })
        #expect(
            parts.isSuperset(of: [
                "command", "flag", "setting", "signal", "exit", "exit-code", "json", "route", "metric",
                "event",
                "hook", "hook-variable", "peer-question",
            ]))
    }

    /// The kinds are found in the source's text; a real journal shows whether that search misses any.
    @Test func theRecordingHasTheKindsOfItsJournal() throws {
        let kinds = try recording.lines(of: "state/events.jsonl").map {
            "event " + (try JSONDecoder().decode(LoggedEvent.self, from: Data($0.utf8)).kind)
        }
        #expect(!kinds.isEmpty)
        #expect(Set(kinds).subtracting(try recording.lines(of: "surface.txt")) == [])
    }
}
