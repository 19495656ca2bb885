internal import Glibc
internal import Platform
internal import Synchronization

/// A table that gets one numbered row after the other, and a real `pg_recvlogical` that reads it from a slot.
///
/// The consumer is killed every few seconds and started again, against whichever node takes writes then.
public final class LogicalConsumer: Sendable {
    private static let table = "numbered"
    /// Between two rows, and between two starts of the consumer.
    private static let beat: Duration = .milliseconds(5)
    /// Of one start of the consumer.
    private static let life: Duration = .seconds(4)
    /// Of all that it receives; a test of some minutes brings a hundredth of it.
    private static let mostBytes = 1 << 28

    private let cluster: Cluster
    private let slot: String
    private let file: String
    private let isOver = Mutex(false)
    private let threads = Mutex<[Thread]>([])

    /// Makes the table; the slot is the caller's to make.
    public init(_ cluster: Cluster, slot: String) throws {
        (self.cluster, self.slot) = (cluster, slot)
        file = cluster.directory + "/\(slot).changes"
        let session = try Session(try cluster.primary().entrance, within: .seconds(10))
        try session.run("create table \(Self.table) (n bigint primary key)")
    }

    public func start() throws {
        let writing = try Thread.start(name: "numbers") { [self] in write() }
        let reading = try Thread.start(name: "consumer") { [self] in consume() }
        threads.withLock { $0 = [writing, reading] }
    }

    public func stop() {
        isOver.withLock { $0 = true }
        let running = threads.withLock { threads in
            defer { threads = [] }
            return threads
        }
        running.forEach { $0.join() }
    }

    private var hasEnded: Bool { isOver.withLock { $0 } }

    /// A number whose fate is unknown is never tried again: the order of commits is that of the numbers.
    private func write() {
        var (session, n, failures): (Session?, Int, Int) = (nil, 0, 0)
        while !hasEnded {
            n += 1
            do throws(SessionError) {
                // Moves on after a failure: a node whose machine is gone would cost two seconds per number.
                let endpoint = cluster.nodes[(n / 100 + failures) % cluster.nodes.count].entrance
                let open = try Session.reusing(session, at: endpoint, within: .seconds(2))
                session = open
                try open.run("insert into \(Self.table) values (\(n))", within: .seconds(2))
            } catch {
                session = nil
                failures += 1
            }
            pause(Self.beat)
        }
    }

    private func consume() {
        let endpoints = cluster.databaseEndpoints
        let hosts = endpoints.map(\.address).joined(separator: ",")
        let place =
            "host=\(hosts) port=\(endpoints[0].port) dbname=\(endpoints[0].database) "
            + "user=\(endpoints[0].user) "
            + "password=\(endpoints[0].password) target_session_attrs=primary connect_timeout=2"
        let words = [
            cluster.nodes[0].postgresBin + "/pg_recvlogical", "-d", place, "-S", slot, "--start", "--no-loop",
            "-s", "1", "-F", "1", "-f", file,
        ]
        while !hasEnded {
            // Any exit is fine: the primary went away, the slot is not there yet, or we killed it.
            _ = try? Tool.attempt(words, within: Self.life)
            pause(Self.beat)
        }
    }

    /// The numbers in the order in which the consumer first got them.
    public var received: [Int] {
        let prefix = "table public.\(Self.table): INSERT: n[bigint]:"
        let text = (try? Files.readText(file, limit: Self.mostBytes)) ?? ""
        var seen: Set<Int> = []
        return text.split(separator: "\n").compactMap { line in
            guard line.hasPrefix(prefix), let n = Int(line.dropFirst(prefix.count)) else { return nil }
            return seen.insert(n).inserted ? n : nil
        }
    }

    /// The numbers that are in the database, in their order.
    public func present() throws -> [Int] {
        let session = try Session(try cluster.primary().database, within: .seconds(10))
        return try session.run("select n from \(Self.table) order by n", within: .seconds(30)).compactMap {
            $0.first?.flatMap { Int($0) }
        }
    }

    /// Waits until rows that are written from now on have come through.
    public func goesOn(within limit: Duration) throws {
        let now = try present().last ?? 0
        try cluster.until("the consumer gets rows written after \(now)", within: limit) {
            received.contains { $0 > now }
        }
    }
}
