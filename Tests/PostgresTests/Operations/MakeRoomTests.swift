import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

@Suite(.serialized) struct MakeRoomTests {
    private static func order(on directory: String) -> PostgresOperation {
        .makeRoom(DiskCleanupPlan(path: directory, isDataValid: true, checkpoints: false, onlyWriter: nil))
    }

    @Test(.requiresPostgres, .requiresRoot) func aRepositoryCloneGoesOnWithoutRoomForADirectory() async {
        await #expect(processExitsWith: .success) {
            let root = try RootShell()
            onRealPostgres {
                let a = try Instance("a")
                let disk = a.directory.file("disk")
                try Files.makeDirectory(disk)
                try root.run("mount -t tmpfs -o nr_inodes=3 disk \(disk)")
                defer { #expect(throws: Never.self) { try root.run("umount -l \(disk)") } }
                var postgres = a.postgres
                postgres.dataDirectory = disk + "/data"
                try Files.makeDirectories(postgres.data("base"), mode: 0o700)
                let notes = Mutex("")
                let context = OperationContext(
                    instance: postgres, guardEndpoint: a.guardEndpoint, verified: a.verified,
                    cancellation: Cancellation(),
                    tell: { if case .note(let text) = $0 { notes.withLock { $0 += text } } },
                    statusQuery: StatusQuery(postgres))
                let repository = BackupRepository(location: a.directory.file("repository"), stanza: "herd")
                let policy = BackupPolicy(repository: repository, schedule: BackupSchedule())
                try RepositoryClone(
                    backup: CloneBackup(policy: policy, label: "full", leastBytes: 0),
                    source: a.upstream(a, timeline: 1, valid: false), context: context
                ).reuseTables(moving: true)
                #expect(notes.withLock { $0 }.contains("No space left"))
                #expect(Files.exists(postgres.data("base")))
            }
        }
    }

    @Test(.requiresPostgres) func whatClonesHaveLeftIsRemoved() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let left = [a.postgres.unfinishedDirectory, a.postgres.previousDirectory]
                for path in left { try Files.makeDirectory(path) }
                try a.perform(Self.order(on: a.postgres.dataDirectory))
                #expect(left.filter(Files.exists) == [])
            }
        }
    }

    /// A round runs beside the foreground orders, so it may outlast the Postgres that it began with. Its
    /// session is one of the source here, which keeps it from noticing the stop.
    @Test(.requiresPostgres) func aCloneThatIsUnderWayIsLeftAlone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                var borrowing = b.postgres
                (borrowing.socketDirectory, borrowing.port) = (a.postgres.socketDirectory, a.postgres.port)
                let (late, own) = (borrowing, b.context)
                let (endpoint, verified) = (own.guardEndpoint, own.verified)
                let round = Mutex<PostgresOutcome.Result?>(nil)
                let outcome = b.context(Cancellation()) { word in
                    guard case .copied = word, round.withLock({ $0 == nil }) else { return }
                    let context = OperationContext(
                        instance: late, guardEndpoint: endpoint, verified: verified,
                        cancellation: Cancellation(), tell: { _ in }, statusQuery: StatusQuery(late))
                    let result = context.outcome(of: Self.order(on: late.unfinishedDirectory)).result
                    round.withLock { $0 = result }
                }.outcome(of: try b.cloneOrder(from: a))
                #expect(round.withLock { $0 } == .done)
                #expect(outcome.result == .done)
            }
        }
    }
}
