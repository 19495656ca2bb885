internal import Platform
internal import Supervision
internal import Synchronization

/// Fetches WAL segments from a pgBackRest repository into a `pg_wal` directory, several segments in parallel.
struct ArchiveReader {
    let tool: PgBackRest
    let cancellation: Cancellation

    private static let workers = 4
    private static let timeout = Duration.seconds(300)

    /// Calls `body` with a reader for the repository of `policy`. The reader uses a temporary pgBackRest
    /// settings file, which is removed afterwards.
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

    /// Fetches the segments `names`, and installs them in `pg_wal` in that order, up to the first segment
    /// that can't be fetched. Each segment is complete and flushed to disk before it gets its final name.
    ///
    /// - Returns: The number of installed segments, and the reason why the next segment could not be fetched.
    ///   The reason is nil if all segments were installed.
    func fetch(_ names: [String], into dataDirectory: String) throws -> (count: Int, failure: String?) {
        let wal = WALDirectory(dataDirectory).path
        // The temporary files are named `xlogtemp.*`, because Postgres removes such files if the agent leaves
        // them behind.
        let staged = names.indices.map { "\(wal)/xlogtemp.0\($0)" }
        let turn = FetchQueue()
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

    /// The state that the worker threads share: the index of the next segment to fetch, and the error
    /// messages by segment index.
    private final class FetchQueue: Sendable {
        let next = Atomic(0)
        let failures = Mutex<[Int: String]>([:])
    }

    /// Fetches the segment `name` to `path`, and flushes the file to disk.
    ///
    /// - Returns: The error message; nil on success.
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
