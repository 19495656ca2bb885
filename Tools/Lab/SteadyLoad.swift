internal import Platform
internal import Synchronization

/// pgbench's own transactions at a fixed rate, which by default leaves most of a small machine to the herd.
///
/// pgbench ends when its sessions do, so it is started again and again, at each door in turn. A run that
/// fails is no finding: the tables tell what was done. `PgBench.prepare` makes them.
public final class SteadyLoad: Sendable {
    private let hasEnded = Atomic(false)
    private let thread = Mutex<Thread?>(nil)

    /// Begins at once, and goes on until `stop`.
    public init(through doors: [Door], perSecond: Int = 50, clients: Int = 4) throws {
        let pace = ["--rate", String(perSecond)]
        let started = try Thread.start(name: "pgbench") { [self] in
            var failures = 0
            for turn in 0... {
                if hasEnded.load(ordering: .relaxed) { return }
                let door = doors[turn % doors.count]
                let result = try? PgBench.run(door, pace, clients: clients, for: .seconds(10))
                failures = result == nil ? failures + 1 : 0
                if failures >= doors.count { pause(.milliseconds(200)) }
            }
        }
        thread.withLock { $0 = started }
    }

    /// Waits for the last run.
    public func stop() {
        hasEnded.store(true, ordering: .relaxed)
        thread.withLock { $0.take() }?.join()
    }

    /// How many transactions there have been.
    public static func count(at door: Door) throws -> Int? {
        try ask("select count(*) from pgbench_history", door).flatMap { Int($0) }
    }

    /// Whether there were transactions, and none is there in part.
    public static func booksBalance(at door: Door) throws -> Bool {
        let question = """
            select (select sum(delta) from pgbench_history) = all (array[
                (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
                (select sum(bbalance) from pgbench_branches)])
            """
        return try ask(question, door) == "t"
    }

    private static func ask(_ question: String, _ door: Door) throws -> String? {
        try Session(door, within: .seconds(10)).value(question, within: .seconds(30))
    }
}
