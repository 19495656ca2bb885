import Config
import Consensus
import Control
import FoundationEssentials
import Peers
import Platform
import Supervision
import TestSupport
import Testing

@testable import matriarchd

/// The files that a release's agent left on a node of a real cluster, read as the agent reads them when it
/// starts.
@Suite struct StateDirectoryTests {
    private let place: TemporaryDirectory

    init() throws { place = try TemporaryDirectory("released") }

    /// A start writes, so it gets a copy.
    private func copy(_ recording: Recording) throws {
        try FileManager.default.copyItem(atPath: recording.path("state"), toPath: place.file("state"))
    }

    private func start() throws -> StateDirectory.LoadedState {
        var directory = try StateDirectory(path: place.file("state"), runtime: place.file("run"))
        return try directory.load(member: "pg1")
    }

    @Test(arguments: Recording.withStateDirectory, [nil, "state.a", "state.b"])
    func theStateIsReadWhole(_ recording: Recording, without lost: String?) throws {
        try copy(recording)
        if let lost { try place.write("torn", to: "state/" + lost) }
        var file = TwoSlotFile(directory: place.file("state"))
        guard case .loaded(let bytes, _, _) = try file.load() else {
            Issue.record("no slot of \(recording.release) is understood")
            return
        }
        let loaded = try start()
        #expect(loaded.notices.count == (lost == nil ? 0 : 1), "\(loaded.notices)")
        #expect(try JSONTree(bytes).missing(in: JSONTree(StateDirectory.encode(loaded.durable))) == [])
        let document = try #require(loaded.durable.hard.committed?.document)
        #expect(document.voters.current == ["pg1", "pg2", "pg3"])
        #expect(document.instance(of: "pg1") == loaded.durable.instance)
        #expect(loaded.durable.data.state == .valid)
    }

    /// An agent that replaces another within one boot is bound by that one's promise.
    @Test(arguments: Recording.withStateDirectory)
    func thePromiseIsKept(_ recording: Recording) throws {
        try copy(recording)
        let text = try SourceTree.read(recording.path("promise.json"))
            .replacing(#/"boot":"[^"]*"/#, with: "\"boot\":\"\(try BootID.current)\"")
        try place.write(text, to: "run/promise.json")
        #expect(try start().promise != nil)
        #expect(try JSONTree(text.utf8).missing(in: JSONTree(place.read("run/promise.json").utf8)) == [])
    }

    /// Release 0.2 had no rotations.
    @Test(arguments: Recording.withStateDirectory.filter { $0.release != "0.2" })
    func aRotatedSecretAndPasswordAreFound(_ recording: Recording) throws {
        try copy(recording)
        let copy = place.file("state/rotated.secret")
        try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: copy)
        let rotated = try #require(try start().durable.hard.committed?.document.security?.secret)
        #expect(try ClusterSecret.load(copy).hexadecimal == rotated.current)
        #expect(try rotated.retired.map { $0 + "\n" } == [place.read("state/rotated.supersedes")])
        var configuration = Configuration.readLeniently(
            ConfigurationSources(machine: LocalMachine.facts, files: LocalMachine.files, path: nil, flags: [])
        )
        configuration.stateDirectory = place.file("state")
        #expect(SecretFiles(configuration).copy == copy)
        #expect(try CredentialFiles(configuration, loop: EventLoop()).wasReplicationRotated())
    }

    /// The journal passes over a line that it cannot read, so the lines are counted.
    @Test(arguments: Recording.withStateDirectory)
    func theJournalIsReadWhole(_ recording: Recording) throws {
        try copy(recording)
        let lines = try recording.lines(of: "state/events.jsonl")
        let events = try EventJournal(directory: place.file("state"), loop: EventLoop()).newest
        #expect(events.count == lines.count)
        #expect(events.contains { $0.cause != nil && !$0.phases.isEmpty }, "an opening is among them")
        for (line, event) in zip(lines, events) {
            #expect(try JSONTree(line.utf8).missing(in: JSONTree(encoding: event)) == [])
        }
    }
}
