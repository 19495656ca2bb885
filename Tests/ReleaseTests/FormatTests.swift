import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// What a release told its peers and wrote to disk is read whole, and written again with nothing gone. So
/// nodes can be upgraded one by one, and taken back.
@Suite struct FormatTests {
    @Test(arguments: Recording.all)
    func whatWasWrittenIsReadWholeAndStillWritten(by recording: Recording) throws {
        #expect(recording.formatFiles.contains("state.jsonl"))
        for file in recording.formatFiles {
            let format = try #require(Format.all.first { $0.file == file }, "nothing reads \(file)")
            let lines = try recording.lines(of: "formats/" + file)
            #expect(!lines.isEmpty, "\(file) is empty")
            let lost = Set(try lines.flatMap(format.losses))
            #expect(lost.sorted() == [], "\(recording.release), \(file)")
        }
    }

    @Test func theSpecimensShowEveryCaseAndFillEveryOptional() throws {
        let specimens = try Format.all.flatMap { try Specimens(of: $0.type).values }
        // Agents send and store problems before they are folded, and without their delay.
        #expect(
            Gaps(in: specimens).lines == ["Supervision.Problem.consequences", "Supervision.Problem.delay"])
    }

    /// The snapshot names what was added since. While it is empty, the recording has every case and optional.
    @Test func theNewestRecordingLacksOnlyWhatCameAfterIt() throws {
        let newest = Recording.newest
        let recorded = Format.all.filter { newest.formatFiles.contains($0.file) }
        let new = Format.all.filter { !newest.formatFiles.contains($0.file) }
        let values = try recorded.flatMap { try newest.lines(of: "formats/" + $0.file).map($0.decode) }
        let lines = new.map(\.file) + Gaps(in: values).lines
        try expectSnapshot(lines.map { $0 + "\n" }.joined(), at: "Recorded/unreleased.txt")
    }

    @Test func whatAgentsAskEachOtherIsAFormat() {
        let known = Format.all.map { String(reflecting: $0.type) } + ["Swift.String", "Proxy.SessionTally"]
        for type in PeerRequests.all.flatMap(\.types) {
            let element = String(reflecting: type).replacing(#/Swift\.(Array|Optional)<|>/#, with: "")
            #expect(known.contains(element), "add \(element) to Format.all")
        }
    }

    @Test func aFieldThatIsReadAsNilIsALoss() throws {
        let format = Format(name: "planted", type: JoinAnswer.self)
        #expect(try format.losses(in: #"{"refusal":"no","leaderPort":5501}"#) == [".leaderPort is gone"])
    }

    @Test func aCaseOrAnOptionalThatNoValueHasIsAGap() {
        enum Planted { case filled(Int?), empty(Int?), absent }
        let gaps = Gaps(in: [Planted.filled(1), Planted.filled(nil), Planted.empty(nil)]).lines
        #expect(gaps.map { $0.split(separator: ".").last } == ["absent", "empty(…)"])
    }
}
