import Consensus
import Glibc
import Platform
import Supervision
import TestSupport

@testable import Postgres

/// Real servers on this machine.
final class RealStage: Stage {
    private let hasSmallSegments: Bool

    /// - Parameter hasSmallSegments: whether a segment has 1 MB.
    init(hasSmallSegments: Bool = false) { self.hasSmallSegments = hasSmallSegments }

    func server(_ name: String) throws -> any Server {
        RealServer(try Instance(name), hasSmallSegments: hasSmallSegments)
    }

    func wait(for what: String, until condition: () throws -> Bool) throws {
        _ = try waitFor(what) { try condition() ? true : nil }
    }
}

final class RealServer: Server {
    let instance: Instance
    private let hasSmallSegments: Bool
    private var clients: [Int: ChildProcess] = [:]
    /// As an agent's, it remembers what it has seen of replay.
    private lazy var statusQuery = StatusQuery(instance.postgres)

    init(_ instance: Instance, hasSmallSegments: Bool) {
        (self.instance, self.hasSmallSegments) = (instance, hasSmallSegments)
    }

    deinit { for client in clients.values { try? client.signal(SIGKILL) } }

    var member: Member { instance.member }
    var report: PostgresReport { OperationContext.report(by: statusQuery) }

    func carryOut(_ order: PostgresOperation) -> PostgresOutcome.Result {
        guard hasSmallSegments, case .initialize = order else { return instance.attempt(order).result }
        do { try initializeWithSmallSegments() } catch { return .failed("\(error)") }
        return .done
    }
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
