internal import Platform
internal import Supervision
internal import Synchronization

/// Brings named segments from a repository into a pg_wal, several at a time.
struct ArchiveReader {
    let tool: PgBackRest
    let cancellation: Cancellation

    private static let workers = 4
    private static let timeout = Duration.seconds(300)

    /// Gives `body` a reader with a settings file of its own, which is gone afterwards.
    static func with<Value>(
        _ policy: BackupPolicy, at instance: PostgresInstance, _ cancellation: Cancellation,
        _ body: (ArchiveReader) throws -> Value
    ) throws -> Value {
        let directory = instance.runtimeDirectory + "/pgbackrest-clone"
        let tool = PgBackRest(instance, stanza: policy.repository.stanza, directory: directory)
        let result = Result {
            try tool.write(policy)
            return try body(ArchiveReader(tool: tool, cancellation: cancellation))
        }
        try tool.forget()
        return try result.get()
    }

    /// Installs the segments in their order, each whole and durably, up to the first that does not come.
    ///
    /// - Returns: how many are installed, and why the next is not.
    func fetch(_ names: [String], into dataDirectory: String) throws -> (count: Int, failure: String?) {
        let wal = WALDirectory(dataDirectory).path
        // Postgres removes leftovers of such names.
        let staged = names.indices.map { "\(wal)/xlogtemp.0\($0)" }
        let turn = Turn()
        let threads = try (0..<min(Self.workers, names.count)).map { _ in
            try Thread.start(name: "archive-get") { [self] in
                while case let index = turn.next.add(1, ordering: .relaxed).oldValue, index < names.count {
                    guard let failure = get(names[index], as: staged[index], dataDirectory) else { continue }
                    turn.failures.withLock { $0[index] = failure }
                    return turn.next.store(names.count, ordering: .relaxed)
                }
            }
        }
        for thread in threads { thread.join() }
        let first = turn.failures.withLock { $0.min { $0.key < $1.key } }
        let count = first?.key ?? names.count
        for (name, path) in zip(names, staged).prefix(count) {
            try Files.replace("\(wal)/archive_status/\(name).done", "")
            try Files.move(path, to: "\(wal)/\(name)")
        }
        for path in staged.dropFirst(count) where Files.exists(path) { try Files.removeDurably(path) }
        try Files.syncDirectory(wal)
        return (count, first?.value)
    }

    private final class Turn: Sendable {
        let next = Atomic(0)
        let failures = Mutex<[Int: String]>([:])
    }

    /// - Returns: the failure.
    private func get(_ name: String, as path: String, _ dataDirectory: String) -> String? {
        let words = [PgBackRest.shortTimeoutOption, "--pg1-path=\(dataDirectory)", "archive-get", name, path]
        do {
            try tool.run(words, within: Self.timeout, isWanted: { !cancellation.isCancelled })
            try Files.syncFile(path)
            return nil
        } catch {
            return (error as? BackupError)?.status == 1
                ? "the repository does not have WAL segment \(name)" : "\(error)"
        }
    }
}
