import Consensus
import Glibc
import Lab
import Platform
import Supervision
import TestSupport

@testable import Postgres
@testable import Simulator

/// A server whose WAL a test can shape, and which it can lead past its agent.
protocol Specimen: Server {
    /// From now on, this primary flushes WAL only when the test says so.
    func silence() throws
    /// The last lines that the server has logged.
    var log: String { get }
    /// Commits a number, after records of so many bytes, and waits for no standby.
    func commit(_ number: Int, after bytes: Int) throws
    /// Writes a record of which only the beginning is flushed, until the next commit.
    func beginRecord(crossingSegment: Bool) throws
    /// Where the flushed WAL of a primary ends.
    var flushed: LSN { get throws }
    /// This standby replays nothing during `receive`, and the first record that it receives goes bad.
    func damage(during receive: () throws -> Void) throws
    /// Gives a standby the history file of a timeline that leaves timeline 1 at `fork`.
    func learn(of timeline: Timeline, at fork: LSN, from successor: any Specimen) throws
    /// Lets the standby connect, without anything that an agent does first.
    func connect(to upstream: Upstream) throws
}

extension RealServer: Specimen {
    private static let filling = String(repeating: "w", count: 50)

    /// Nothing may write WAL here but the test, so autovacuum is off.
    func initializeWithSmallSegments() throws {
        let data = instance.postgres.dataDirectory
        try InitdbTemplate.fill(data) { try instance.perform(.initialize(attempt: 1, Instance.credentials)) }
        try Tool.run([instance.postgres.program("pg_resetwal"), "--wal-segsize=1", data])
        try instance.shell("printf 'autovacuum = off\\nwal_buffers = 64kB\\n' >> postgresql.auto.conf")
    }

    func commit(_ number: Int, after bytes: Int) throws {
        let message = "pg_logical_emit_message(true, 'test', repeat('w', \(min(bytes, 50_000))))"
        try instance.sql("select count(\(message)) from generate_series(1, \(max(1, bytes / 50_000)))")
        let client = try instance.openRemote("postgres", "op")
        for statement in [
            "create table if not exists numbers (number int)", "insert into numbers values (\(number))",
        ] {
            _ = try client.query(statement, until: .after(.seconds(30)))
        }
    }

    /// The WAL writer flushes whole pages. A backend flushes a segment when its buffers have made it write
    /// all of it.
    func beginRecord(crossingSegment: Bool) throws {
        // Another session could write hints of its own after the record.
        let session = try instance.open()
        func ask(_ statement: String) throws -> String? {
            try session.query(statement, until: .after(.seconds(30))).value
        }
        func position() throws -> UInt64 {
            try ask("select pg_current_wal_flush_lsn(), pg_reload_conf()").flatMap { LSN($0) }?.bytes ?? 0
        }
        func emit(_ bytes: UInt64) throws {
            _ = try ask("select pg_logical_emit_message(false, 'test', repeat('p', \(bytes)))")
        }
        // The end of a transaction would have the WAL writer flush all of the record.
        _ = try ask("begin")
        try emit(1)
        let before = try position()
        try emit(crossingSegment ? (1 << 20) - before % (1 << 20) + 300_000 : 30_000)
        if !crossingSegment { try signal(SIGCONT, "walwriter") }
        // The reload wakes the WAL writer and the walsenders.
        _ = try waitFor("the beginning is flushed") {
            try position() > before + (crossingSegment ? 0 : 20_000) ? true : nil
        }
        try silence()
    }

    /// Halts the processes that flush WAL by themselves, at a moment when they hold no lock.
    func silence() throws {
        for (title, rest) in [("background writer", "bgwriter"), ("walwriter", "walwritermain")] {
            _ = try waitFor("the \(title) rests") {
                try signal(SIGSTOP, title)
                let event = try instance.sql(
                    "select lower(wait_event) from pg_stat_activity where backend_type = '\(title)'")
                if event?.hasPrefix(rest) == true { return true }
                try signal(SIGCONT, title)
                return nil
            }
        }
    }

    var log: String { (try? Tool.run(["tail", "-n", "12", instance.directory.file("postgres.log")])) ?? "" }

    var flushed: LSN { get throws { try instance.position } }

    func damage(during receive: () throws -> Void) throws {
        try signal(SIGSTOP, "startup")
        try receive()
        try WALFiles(in: instance.postgres.dataDirectory).damage(at: Self.filling)
        try signal(SIGCONT, "startup")
    }

    func learn(of timeline: Timeline, at fork: LSN, from successor: any Specimen) throws {
        let text = "1\t\(fork)\tno recovery target specified\n"
        try Files.replaceDurably(
            instance.postgres.data("pg_wal/" + WALNames.history(timeline)), Array(text.utf8))
    }

    func connect(to upstream: Upstream) throws {
        try instance.context.gate.open(to: upstream, isSparse: false)
        try Postmaster.find(instance.postgres)?.signal(SIGHUP)
    }

    private func signal(_ number: Int32, _ title: String) throws {
        let process = try waitFor("there is a \(title) process") {
            try Postmaster.find(instance.postgres).flatMap { postmaster in
                try ProcessTable.children(of: postmaster.entry.pid).first {
                    ProcessTable.title(of: $0.pid).contains(title)
                }
            }
        }
        Processes.signal(number, process)
    }
}

extension ModelServer: Specimen {
    private var postgres: PostgresModel { machine.postgres }

    var log: String { "" }

    func silence() {}

    func commit(_ number: Int, after bytes: Int) {
        if let whole = unflushed.take() { postgres.directory?.log = whole }
        for _ in 0..<max(1, bytes / 50_000) { postgres.append(UInt64(min(bytes, 50_000)), write: nil) }
        postgres.append(100, write: number)
    }

    func beginRecord(crossingSegment: Bool) {
        guard var log = postgres.directory?.log else { return }
        let (wal, archive) = (machine.world.wal, machine.world.archive)
        let end =
            crossingSegment ? archive.start(of: archive.number(of: log.end) + 1) : LSN(log.end.bytes + 16_000)
        _ = wal.append(to: &log, bytes: end.bytes - log.end.bytes + 4000, write: nil)
        unflushed = log
        postgres.directory?.log = wal.prefix(of: log, upTo: end)
        postgres.pumpAll()
    }

    var flushed: LSN { postgres.position.lsn }

    func damage(during receive: () throws -> Void) throws {
        postgres.damageWAL(after: flushed, foundAfter: .seconds(30))
        try receive()
        machine.world.run(until: machine.world.now + .seconds(30))
    }

    func learn(of timeline: Timeline, at fork: LSN, from successor: any Specimen) {
        guard let theirs = (successor as? ModelServer)?.postgres.directory?.log else { return }
        let wal = machine.world.wal
        postgres.fetchHistory(
            of: wal.timeline(of: theirs) == timeline
                ? theirs : wal.promote(wal.prefix(of: theirs, upTo: fork), to: timeline))
    }

    func connect(to upstream: Upstream) { postgres.openGate(towards: upstream) }
}
