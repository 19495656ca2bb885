import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct CancelAuditTests {
    @Test(.requiresPostgres) func onlyWhoMayHaveCommittedOrStillMayIsTouched() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres { try auditSessions() }
        }
    }
}

private func auditSessions() throws {
    let a = try Instance("a")
    try a.found()
    _ = try a.sql("create table audited (value int) with (autovacuum_enabled = off)")
    let line = ClientFinder.LookupSession(a.postgres)
    let (writer, reader, idle) = (try Client(a), try Client(a), try Client(a))
    func audit(_ between: () throws -> Void) throws -> CancelAudit.AffectedSessions {
        let mark = try CancelAudit.readMark(line)
        try between()
        return try CancelAudit.compare(mark, try CancelAudit.readBackends(line), line)
    }

    try writer.run("begin", "insert into audited values (1)", "savepoint s")
    try writer.run("insert into audited values (2)")
    #expect(try audit { try reader.run("select 1") } == CancelAudit.AffectedSessions())
    let known = try audit {
        try reader.run("select 1")
        try writer.run("commit")
    }
    #expect(known == CancelAudit.AffectedSessions(committed: [writer.port]))

    let aborted = try audit {
        try writer.run("begin", "insert into audited values (3)", "rollback")
    }
    #expect(aborted == CancelAudit.AffectedSessions())
    let unknown = try audit {
        try reader.run("select 1")
        try writer.run("insert into audited values (4)")
    }
    #expect(unknown == CancelAudit.AffectedSessions(committed: [writer.port, reader.port]))

    // Both wait for the lock. Only one has written, and could reach a commit.
    try idle.run("select pg_advisory_lock(1)")
    try writer.run("begin", "insert into audited values (5)")
    for client in [writer, reader] { client.start("select pg_advisory_lock(1)") }
    _ = try waitFor("both wait") {
        try a.sql("select count(*) from pg_locks where not granted") == "2" ? true : nil
    }
    #expect(try audit {} == CancelAudit.AffectedSessions(running: [writer.port]))
    try markTogether(a)
}

/// A mark that is being read may be older than a later question, so that one waits for the next.
private func markTogether(_ a: Instance) throws {
    let loop = try EventLoop()
    let audit = CancelAudit(finder: try ClientFinder(instance: a.postgres, loop: loop))
    var marks: [UInt64] = []
    for _ in 1...1000 {
        audit.mark { mark, _ in
            marks.append(mark)
            if marks.count == 1000 { loop.stop() }
        }
    }
    loop.after(.seconds(60)) { loop.stop() }
    withExtendedLifetime(audit) { loop.run() }
    #expect(marks.count == 1000 && Set(marks).count == 2 && marks[0] != marks[1])
}

/// A session over TCP, and its port as the server sees it.
private struct Client {
    let session: Connection
    let port: UInt16

    init(_ instance: Instance) throws {
        session = try instance.openRemote("postgres", Instance.credentials.operatorPassword)
        let row = try session.query("select inet_client_port()", until: Deadline.after(.seconds(60)))
        port = try #require(row.value.flatMap { UInt16($0) })
    }

    func run(_ statements: String...) throws {
        for statement in statements { _ = try session.query(statement, until: Deadline.after(.seconds(60))) }
    }

    /// Sends a statement that does not end.
    func start(_ statement: String) {
        let rows = try? session.query(statement, until: Deadline.after(.milliseconds(100)))
        #expect(rows == nil)
    }
}
