import FoundationEssentials
import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

/// What `matriarch backup list --json` prints, as far as tests look.
struct BackupList: Decodable {
    struct Backup: Decodable {
        let label: String
        let type: String
        let timeline: Int
        let restorable: Bool
    }
    struct Span: Decodable { let timeline: Int }

    let backups: [Backup]
    let spans: [Span]
    let gap: String?
    let unfinished: String?
    let failure: String?

    init(on node: ClusterNode) throws {
        let output = try node.order("backup", "list", "--json").output
        self = try JSONDecoder().decode(BackupList.self, from: Data(output.utf8))
    }
}

/// A command that the test does not wait for yet.
final class BackgroundCommand: Sendable {
    private let ended = Mutex<Result<Tool.Outcome, any Error>?>(nil)

    var hasEnded: Bool { ended.withLock { $0 != nil } }

    init(_ words: [String], on node: ClusterNode) throws {
        try Thread.start(name: "command") { [self] in
            let result = Result { try node.command(words, within: .seconds(240)) }
            ended.withLock { $0 = result }
        }.detach()
    }

    func outcome(in cluster: Cluster) throws -> Tool.Outcome {
        try cluster.until("the command ends", within: .seconds(240)) { hasEnded }
        return try #require(ended.withLock { $0 }).get()
    }
}

extension Cluster {
    /// The paths in the repository whose last part fits a pattern of `find`, sorted.
    func repositoryFiles(_ pattern: String) throws -> [String] {
        try Tool.attempt(["find", repository, "-name", pattern]).output.split(separator: "\n").map(
            String.init
        )
        .sorted()
    }

    /// Begins a full backup, and stops pgBackRest while it copies.
    func heldBackup(askedOn asker: ClusterNode) throws -> (
        command: BackgroundCommand, process: Processes.Entry
    ) {
        let (primary, before) = (try primary(), try repositoryFiles("2*F"))
        // A sparse file takes no room, and minutes to copy.
        let ballast = primary.dataDirectory + "/ballast"
        try Tool.run(["truncate", "--size=200G", ballast])
        let command = try BackgroundCommand(["backup", "create"], on: asker)
        var found: Processes.Entry?
        try until("pgBackRest copies", within: Arena.timeout) {
            found = primary.processes.first { Processes.arguments($0.pid).last == "backup" }
            return try found != nil && !Set(repositoryFiles("2*F")).isSubset(of: before)
        }
        let process = try #require(found)
        kill(-process.pid, SIGSTOP)
        try FileManager.default.removeItem(atPath: ballast)
        return (command, process)
    }
}

extension ClusterNode {
    /// Whether a metric of the cluster has this value here.
    func shows(_ metric: String, _ value: Int) throws -> Bool {
        try get("/metrics").body.split(separator: "\n").contains {
            $0.hasPrefix("matriarch_\(metric){") && $0.hasSuffix("} \(value)")
        }
    }

    /// Completes a WAL segment of this primary, and returns its name.
    func switchWAL() throws -> String {
        let session = try Session(database, within: .seconds(30))
        try session.run("select pg_logical_emit_message(true, 'test', '')")
        return try #require(try session.value("select pg_walfile_name(pg_switch_wal() - 1)"))
    }
}
