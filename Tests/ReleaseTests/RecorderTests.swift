import Config
import FoundationEssentials
import TestSupport
import Testing

@testable import Peers

/// Writes what this code would be held to as a release: into the source tree with `RECORD_RELEASE=1`, else
/// into a directory that is thrown away.
@Suite struct RecorderTests {
    @Test func thisCodeCanBeRecordedAndReadsItsRecording() throws {
        let scratch = try TemporaryDirectory("recording")
        defer { withExtendedLifetime(scratch) {} }
        let release = MatriarchVersion.version.split(separator: ".").prefix(2).joined(separator: ".")
        let isForGood = ProcessInfo.processInfo.environment["RECORD_RELEASE"] == "1"
        let recording =
            isForGood ? Recording(release: release) : Recording(release: release, in: scratch.path)
        try #require(
            !SourceTree.exists(recording.path("surface.txt")), "\(release) is recorded, once for all")

        let hello = HelloTests.hello(of: MatriarchVersion.version).payload.map { String($0, radix: 16) }
        try SourceTree.write(hello.joined(separator: " ") + "\n", to: recording.path("hello.txt"))
        try SourceTree.write(
            try Surface.lines().map { $0 + "\n" }.joined(), to: recording.path("surface.txt"))
        for format in Format.all {
            try SourceTree.write(try format.recording(), to: recording.path("formats/" + format.file))
            #expect(try recording.lines(of: "formats/" + format.file).flatMap(format.losses) == [])
        }
    }
}
