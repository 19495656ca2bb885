import Consensus
import Glibc
import Platform
import Supervision
import TestSupport

@testable import Postgres

/// Real servers on this machine.
final class RealStage: Stage {
    func server(_ name: String) throws -> any Server { RealServer(try Instance(name)) }

    func wait(for what: String, until condition: () throws -> Bool) throws {
        _ = try waitFor(what) { try condition() ? true : nil }
    }
}

private final class RealServer: Server {
    private let instance: Instance
    private var clients: [Int: ChildProcess] = [:]

    init(_ instance: Instance) { self.instance = instance }

    deinit { for client in clients.values { try? client.signal(SIGKILL) } }

    var member: Member { instance.member }
    var report: PostgresReport { instance.report }

    func carryOut(_ order: PostgresOperation) -> PostgresOutcome.Result { instance.attempt(order).result }
    func arm() throws { try instance.arm() }
    func kill() throws { try instance.kill() }

    /// The tables are made by a session that waits for nobody. A checkpoint that nobody hurries, as the one
    /// after a promotion, sleeps 0.1 s after each page: the ballast keeps it from its end for minutes, so
    /// that a script sees checkpoints only where it has them.
    func write(_ number: Int) throws {
        try instance.sql("create table if not exists numbers (number int)")
        try instance.sql(
            "create table if not exists ballast with (fillfactor = 10) as select generate_series(1, 50000)")
        let place = "host=127.0.0.1 port=\(instance.postgres.port) user=postgres password=op dbname=postgres"
        clients[number] = try ChildProcess.spawn(
            executable: instance.postgres.program("psql"),
            arguments: [
                "-qX", "\(place) application_name=client\(number)", "-c",
                "insert into numbers values (\(number))",
            ],
            standardOutput: .discard, standardError: .discard, deathSignal: SIGKILL)
    }

    func fate(of number: Int) throws -> Fate? {
        if let exit = clients[number]?.exitIfEnded() { return exit.isSuccess ? .told : .unknown }
        let question =
            "select wait_event from pg_stat_activity where application_name = 'client\(number)'"
        // A server that was killed answers nobody, and its client is about to end.
        return (try? instance.sql(question)) == "SyncRep" ? .waits : nil
    }

    func cancelWaiting() throws {
        try instance.sql("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
    }

    func numbers() throws -> [Int] {
        guard try instance.sql("select to_regclass('numbers')") != nil else { return [] }
        let text = try instance.sql("select string_agg(number::text, ' ' order by number) from numbers")
        return (text ?? "").split(separator: " ").compactMap { Int($0) }
    }
}
