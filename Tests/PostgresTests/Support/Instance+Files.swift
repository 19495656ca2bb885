import Consensus
import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

extension Instance {
    /// Runs a script in the data directory.
    @discardableResult
    func shell(_ script: String) throws -> String {
        try Tool.run(["sh", "-ec", "cd \"$0\"\n" + script, postgres.dataDirectory])
    }

    /// Inode, kind, mode, owner, size, time and link target of all that these shell words name.
    func fingerprint(_ words: String) throws -> String {
        try shell(
            "ls -d \(words) > /dev/null; "
                + "find \(words) -printf '%p %i %y %m %u %s %T@ %l\\n' 2>&1 | cat -v | LC_ALL=C sort")
    }

    /// As after a search of the clone that has found no damage.
    func releaseCheckedClone() {
        DamageRecord.change(postgres) { $0.isCloneUnchecked = false }
        DataDirectory.releasePrevious(postgres)
    }

    func cloneOrder(from source: Instance, timeline: Timeline = 1) throws -> PostgresOperation {
        .clone(
            ClonePlan(
                member: member.id, source: upstream(source, timeline: timeline, valid: false),
                systemIdentifier: try #require(source.report.systemIdentifier),
                configuration: configuration(asPrimary: false, timeline: timeline)))
    }

    /// Carries out an order that must be done, and returns what it noted.
    @discardableResult
    func complete(_ order: PostgresOperation) throws -> String {
        let notes = Mutex("")
        let outcome = context(Cancellation()) { word in
            if case .note(let text) = word { notes.withLock { $0 += text + "\n" } }
        }.outcome(of: order)
        try #require(outcome.result == .done)
        return notes.withLock { $0 }
    }

    /// Calls a rewind off once pg_rewind changes data.
    func interruptRewind(_ plan: RewindPlan) throws {
        let cancellation = Cancellation()
        _ = context(cancellation) { word in
            if case .copied = word { cancellation.cancel() }
        }.outcome(of: .rewind(plan))
        try #require(Files.exists(postgres.tornMarker))
    }
}

/// A shell that stays root after the test has become the user of Postgres.
final class RootShell {
    private let directory = "/tmp/root-shell-\(getpid())"
    private let input: Int32
    private let process: ChildProcess
    private var count = 0

    init() throws {
        let fifo = directory + "/input"
        try Files.makeDirectory(directory, mode: 0o755)
        try system("mkfifo", fifo) { mkfifo(fifo, 0o600) }
        input = try system("open", fifo) { open(fifo, O_RDWR | O_CLOEXEC) }
        process = try ChildProcess.spawn(
            executable: "/bin/sh", arguments: ["-c", "sh \"$0/input\"; rm -r \"$0\"", directory])
    }

    deinit {
        close(input)
        _ = process.wait()
    }

    func run(_ script: String) throws {
        count += 1
        let result = "\(directory)/\(count)"
        let line = "(set -e\n\(script)\n); echo $? > \(result).new; chmod 644 \(result).new; "
        let text = line + "mv \(result).new \(result)\n"
        try system("write") { write(input, text, text.utf8.count) }
        #expect(try waitFor("root runs \(script)") { try? Files.readText(result) } == "0\n")
    }
}
