import Consensus
import Control
import FoundationEssentials
import Platform
import TestSupport
import Testing

@testable import Supervision
@testable import matriarchd

/// The migration of the cluster documents that the nodes of real clusters of each release stored.
@Suite struct MigrationTests {
    private let place: TemporaryDirectory

    init() throws { place = try TemporaryDirectory("migrated") }

    private func document(of recording: Recording) throws -> ClusterDocument {
        try FileManager.default.copyItem(atPath: recording.path("state"), toPath: place.file("state"))
        var directory = try StateDirectory(path: place.file("state"), runtime: place.file("run"))
        return try #require(try directory.load(member: "pg1").durable.hard.committed?.document)
    }

    @Test(arguments: Recording.withStateDirectory)
    func everyReleaseGetsTodaysShapeAndLosesNothing(_ recording: Recording) throws {
        let stored = try document(of: recording)
        let migrated = stored.migrated(keeping: [], formerSource: [], freshKey: "fresh")
        #expect(stored.needsMigration && !migrated.needsMigration)
        #expect(migrated.suspendsPrimary && migrated.terminatesTLS)
        #expect(migrated.security?.keys.current == stored.security?.keys.current ?? "fresh")
        #expect(try JSONTree(encoding: stored).missing(in: JSONTree(encoding: migrated)) == [])
    }

    @Test func aChosenValueStays() throws {
        var stored = try document(of: Recording(release: "0.4"))
        let reported = stored.migrated(keeping: ["proxy_tls"], formerSource: [], freshKey: "")
        #expect(reported.suspendsPrimary && !reported.terminatesTLS && reported.unstoredSettings.isEmpty)
        stored.suspendsPrimary = false
        let set = stored.migrated(keeping: [], formerSource: [], freshKey: "")
        #expect(!set.suspendsPrimary && set.terminatesTLS)
    }

    @Test func onlyAPromotedClusterWithoutARecordGetsItsFormerSource() throws {
        var stored = try document(of: Recording(release: "0.4"))
        let hosts = [SourceConnectionSettings.Host(address: "old", port: 5432)]
        #expect(stored.migrated(keeping: [], formerSource: hosts, freshKey: "").formerSource == nil)
        stored.founding = nil
        #expect(stored.migrated(keeping: [], formerSource: hosts, freshKey: "").formerSource == hosts)
    }

    @Test func theJournalShowsWhatAnOperatorChanged() throws {
        let journal = try SourceTree.read(Recording.newest.path("state/events.jsonl"))
        var event = try JSONDecoder().decode(LoggedEvent.self, from: Data(journal.utf8.prefix { $0 != 10 }))
        event.kind = "settings"
        event.text = "lease_expiry: suspend → stop, work_mem: not set → '8MB' at an operator's request"
        let line = String(decoding: try JSONEncoder().encode(event), as: UTF8.self)
        // More events follow than the agent keeps in memory.
        let later = String(
            repeating: journal, count: EventJournal.memoryLimit / journal.count { $0 == "\n" } + 1)
        try place.write(line + "\n" + later, to: "events.jsonl")
        #expect(try EventJournal(directory: place.path, loop: EventLoop()).changedSettings == [.leaseExpiry])
    }
}
