internal import Consensus
internal import Lab
internal import Synchronization

/// What clients do while things break, and what must be true of it afterwards.
protocol Load: Sendable {
    var name: String { get }
    /// A query that each member must answer alike in the end.
    var fingerprint: String { get }
    /// Makes the tables.
    func prepare(_ session: Session) throws
    /// Runs one operation, which is described in `operation` before it is sent.
    func act(_ session: Session, _ operation: inout ClientOperation, _ random: inout SeededRandom)
        throws(SessionError)
    /// - Parameter session: to the primary, after everything.
    func judge(_ clientOperations: [ClientOperation], _ session: Session) throws -> [String]
}

extension Load {
    /// An application's timeout: longer than any switchover, shorter than a person would wait.
    static var limit: Duration { .seconds(2) }

    func fingerprint(of table: String) -> String {
        """
        select md5(string_agg(line, ',' order by line))
        from (select \(table)::text as line from \(table)) all_lines
        """
    }
}

private func numbers(_ text: String?) -> [Int] {
    (text ?? "").split { $0 == "," || $0 == "{" || $0 == "}" }.compactMap { Int($0) }
}

/// Rows, each of its own.
struct InsertLoad: Load {
    let name = "rows"
    var fingerprint: String { fingerprint(of: "nemesis_rows") }
    private let last = Counter()

    func prepare(_ session: Session) throws {
        // Without a key: a write that is carried out twice must be seen.
        try session.run("create table nemesis_rows (number bigint not null)")
    }

    func act(_ session: Session, _ operation: inout ClientOperation, _ random: inout SeededRandom)
        throws(SessionError)
    {
        let number = last.next()
        operation.number = number
        let words = "insert into nemesis_rows values (\(number))"
        if !random.chance(0.02) {
            try session.run(words, within: Self.limit)
            return
        }
        // As Ctrl-C in psql. What is reported as done all the same must stay.
        do { try session.run(words, cancelledWhen: { true }, within: .seconds(8)) } catch let error
            as SessionError
        {
            throw error
        } catch {
            throw .broken("\(error)")
        }
    }

    func judge(_ clientOperations: [ClientOperation], _ session: Session) throws -> [String] {
        Judges.inserts(clientOperations, found: try rows(session))
    }

    /// - Parameter clientOperations: of all loads; a run without this one has nothing to look for.
    func judge(_ clientOperations: [ClientOperation], restoredFrom began: Int, _ session: Session) throws
        -> [String]
    {
        let own = clientOperations.filter { $0.client.hasPrefix(name + "-") }
        return own.isEmpty ? [] : Judges.restore(own, began: began, found: try rows(session))
    }

    func judge(_ clientOperations: [ClientOperation], restoredTo moment: Int, _ session: Session) throws
        -> [String]
    {
        let own = clientOperations.filter { $0.client.hasPrefix(name + "-") }
        return own.isEmpty ? [] : Judges.restore(own, to: moment, found: try rows(session))
    }

    private func rows(_ session: Session) throws -> [Int] {
        try session.run("select number from nemesis_rows", within: .seconds(60))
            .compactMap { $0[0].flatMap { Int($0) } }
    }
}

/// Money that goes from one account to another, in transactions of several statements.
struct AccountLoad: Load {
    private static let accounts = 8
    private static let each = 100
    let name = "accounts"
    var fingerprint: String { fingerprint(of: "nemesis_accounts") }

    func prepare(_ session: Session) throws {
        try session.run("create table nemesis_accounts (id int primary key, balance int not null)")
        let ids = "generate_series(1, \(Self.accounts)) id"
        try session.run("insert into nemesis_accounts select id, \(Self.each) from \(ids)")
    }

    func act(_ session: Session, _ operation: inout ClientOperation, _ random: inout SeededRandom)
        throws(SessionError)
    {
        if random.chance(0.3) {
            operation.kind = .read
            let sum = try session.value("select sum(balance) from nemesis_accounts", within: Self.limit)
            operation.seen = numbers(sum)
            return
        }
        operation.kind = .transfer
        let from = Int.random(in: 1...Self.accounts, using: &random)
        let to = from % Self.accounts + 1
        let amount = Int.random(in: 1...20, using: &random)
        func add(_ amount: Int, to id: Int) throws(SessionError) {
            let words = "update nemesis_accounts set balance = balance + \(amount) where id = \(id)"
            try session.run(words, within: Self.limit)
        }
        try session.run("begin", within: Self.limit)
        try add(-amount, to: from)
        try add(amount, to: to)
        try session.run("commit", within: Self.limit)
    }

    func judge(_ clientOperations: [ClientOperation], _ session: Session) throws -> [String] {
        var last = ClientOperation("the end", .read, .done)
        last.seen = numbers(try session.value("select sum(balance) from nemesis_accounts"))
        return Judges.accounts(clientOperations + [last], total: Self.accounts * Self.each)
    }
}

/// Numbers at the ends of lists. A list is done after a while, so that none grows long.
struct ListLoad: Load {
    private static let lists = 4
    private static let each = 40
    /// The name of the node that answers: Postgres has its socket in the node's `runtimeDirectory`.
    private static let server = "substring(current_setting('unix_socket_directories') from '([^/]+)/run$')"
    let name = "lists"
    /// How much of what is done is reading.
    var readShare = 0.3
    var fingerprint: String { fingerprint(of: "nemesis_lists") }
    private let last = Counter()

    /// Reads what the others write, also where writing hangs.
    var reader: ListLoad {
        var reader = self
        reader.readShare = 1
        return reader
    }

    func prepare(_ session: Session) throws {
        try session.run("create table nemesis_lists (key int primary key, numbers int[] not null)")
    }

    func act(_ session: Session, _ operation: inout ClientOperation, _ random: inout SeededRandom)
        throws(SessionError)
    {
        let place = Int.random(in: 0..<Self.lists, using: &random)
        if random.chance(readShare) {
            let key = last.value / (Self.lists * Self.each) * Self.lists + place
            (operation.kind, operation.key) = (.read, key)
            let words = "select numbers, \(Self.server) from nemesis_lists where key = \(key)"
            let row = try session.run(words, within: Self.limit).first
            (operation.seen, operation.server) = (numbers(row?[0]), row?[1])
            return
        }
        let number = last.next()
        let key = number / (Self.lists * Self.each) * Self.lists + place
        (operation.kind, operation.key, operation.number) = (.append, key, number)
        let words =
            "insert into nemesis_lists as old values (\(key), array[\(number)]) on conflict (key)"
            + " do update set numbers = old.numbers || \(number) returning numbers"
        operation.seen = numbers(try session.value(words, within: Self.limit))
    }

    func judge(_ clientOperations: [ClientOperation], _ session: Session) throws -> [String] {
        let rows = try session.run("select key, numbers from nemesis_lists", within: .seconds(60))
        let found = rows.map { (numbers($0[0]).first ?? 0, numbers($0[1])) }
        return Judges.lists(clientOperations, found: Dictionary(found) { first, _ in first })
    }
}

/// Batches with a savepoint for each row, open for a while: all of one is there, or nothing.
///
/// More than 64 savepoints, and records longer than what is sent at once, are where standbys that start have
/// a hard time (docs/internals/wal.md: Timelines).
struct BatchLoad: Load {
    private static let parts = 80
    private static let longest = Duration.seconds(1)
    private static let longRecord = 8_000_000
    let name = "batches"
    var fingerprint: String { fingerprint(of: "nemesis_batches") }
    private let last = Counter()

    func prepare(_ session: Session) throws {
        try session.run("create table nemesis_batches (number bigint not null, part int not null)")
    }

    func act(_ session: Session, _ operation: inout ClientOperation, _ random: inout SeededRandom)
        throws(SessionError)
    {
        let number = last.next()
        operation.number = number
        let rows = (1...Self.parts).map { part in
            "savepoint s\(part); insert into nemesis_batches values (\(number), \(part))"
        }
        try session.run("begin; " + rows.joined(separator: "; "), within: Self.limit)
        pause(random.duration(upTo: Self.longest))
        if random.chance(0.1) {
            let long = "select pg_logical_emit_message(true, 'long', repeat('x', \(Self.longRecord)))"
            try session.run(long, within: Self.limit)
        }
        try session.run("commit", within: Self.limit)
    }

    func judge(_ clientOperations: [ClientOperation], _ session: Session) throws -> [String] {
        let rows = try session.run(
            "select number, count(*), count(distinct part) from nemesis_batches group by number",
            within: .seconds(60))
        let whole = String(Self.parts)
        let broken = rows.filter { $0[1] != whole || $0[2] != whole }.map {
            "HALF: batch \($0[0] ?? "") has \($0[1] ?? "") rows of \(whole)"
        }
        return broken + Judges.inserts(clientOperations, found: rows.compactMap { $0[0].flatMap { Int($0) } })
    }
}

/// Counts for all clients.
final class Counter: Sendable {
    private let last = Atomic(0)

    var value: Int { last.load(ordering: .relaxed) }
    func next() -> Int { last.add(1, ordering: .relaxed).newValue }
}
