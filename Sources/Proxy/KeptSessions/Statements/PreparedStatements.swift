/// The hash of a prepared statement's name, by which the proxy identifies the statement. The hash ignores
/// case, because `SQLLexer` lowercases all names.
struct StatementKey: Hashable, Sendable {
    let value: UInt64

    static let unnamed = StatementKey([UInt8]())

    init(value: UInt64) { self.value = value }

    /// Hashes `name` up to its first zero byte. At most 63 bytes count, because Postgres truncates names to
    /// that length.
    init(_ name: some Sequence<UInt8>) {
        var (hash, count) = (Fingerprint(), 0)
        for byte in name {
            if byte == 0 || count == 63 { break }
            hash.add(SQLLexer.lowercased(byte))
            count += 1
        }
        value = hash.value
    }
}

/// A 64-bit FNV-1a hash. Unlike Swift's `Hasher`, it gives the same result in every process.
struct Fingerprint {
    private(set) var value: UInt64 = 0xCBF2_9CE4_8422_2325

    /// A 32-bit form of the hash, which is never 0.
    var short: UInt32 { UInt32(truncatingIfNeeded: value ^ value >> 32) | 1 }

    mutating func add(_ byte: UInt8) { value = (value ^ UInt64(byte)) &* 0x100_0000_01B3 }
}

/// Hashes of the parameter types and result columns that the server has described to the client for a
/// prepared statement. A hash is 0 if the client has received no such description.
struct StatementTypeHashes: Equatable, Sendable {
    var parameters: UInt32 = 0
    var columns: UInt32 = 0

    /// Updates the matching hash from a ParameterDescription, RowDescription or NoData message.
    mutating func handle(_ type: Unicode.Scalar, _ body: Bytes) {
        var (hash, behindName) = (Fingerprint(), 18)
        for (index, byte) in body.enumerated() {
            guard type == "T", index >= 2 else {
                hash.add(byte)
                continue
            }
            // Hash only each column's name, type and type modifier. Postgres compares these when it checks
            // for a changed result type, and ignores the column's table and format.
            if behindName == 18 || (6..<16).contains(behindName) { hash.add(byte) }
            if behindName < 18 { behindName += 1 } else if byte == 0 { behindName = 0 }
        }
        if type == "t" { parameters = hash.short } else { columns = hash.short }
    }
}

/// The values of the settings that affect how Postgres parses the constants in a statement. Postgres reports
/// each of these settings to the client in ParameterStatus messages.
struct ParseSettings: Equatable, Sendable {
    static let names = ["TimeZone", "DateStyle", "IntervalStyle", "standard_conforming_strings"]

    /// The settings' values in the order of `names`, separated by zero bytes.
    let values: [UInt8]
}

/// The facts about a session's prepared statements that Postgres does not show, and that the proxy collects
/// from the messages that it relays (docs/internals/sessions.md: Prepared statements). A *batch* is the
/// messages that one ReadyForQuery answers.
struct PreparedStatements: Sendable {
    /// What the proxy has observed about one prepared statement.
    struct Record: Equatable, Sendable {
        static let uncertain = UInt16.max

        var shape = StatementTypeHashes()
        /// The index in `dialects` of the settings under which the statement was parsed, or `uncertain` if
        /// those settings are not known.
        var dialect: UInt16
        /// The sequence number of the batch that prepared the statement.
        var batch: UInt32
    }

    var records: [StatementKey: Record] = [:]
    var dialects: [ParseSettings] = []
    /// Whether the session has prepared more statements than `ProxyLimits.statements`, so that some are not
    /// recorded.
    var isIncomplete = false
    /// The statements that have not been restored since the session moved to another server. The server has
    /// only a placeholder for each named one.
    var dormant: [StatementKey: DormantStatement] = [:]

    /// The sequence number of the oldest batch that the server has not answered yet.
    private var answered: UInt32 = 1
    private var dialect = ParseSettings(values: [])
    private var dialectIndex: UInt16?
    private var lastBind = (portal: StatementKey.unnamed, statement: StatementKey.unnamed)
    /// The client's requests whose description (of parameters or rows) has not arrived yet, oldest first.
    /// Each has its batch number and the statement that it describes, which is nil if unknown.
    private var describes: ArraySlice<(batch: UInt32, statement: StatementKey?)> = []

    /// Records that the session has moved to a new server, where it has exactly these `statements`.
    mutating func arrived(with statements: [DormantStatement]) {
        let keys = Set(statements.map(\.key))
        records = records.filter { keys.contains($0.key) }
        dormant = Dictionary(statements.filter { !$0.isSimple }.map { ($0.key, $0) }) { $1 }
    }

    // MARK: The client

    /// Records a client's Parse, Bind, Describe or Close message. `body` need only contain the names at the
    /// start of the message.
    ///
    /// - Parameter ahead: The number of unanswered batches that precede the message.
    mutating func handle(client type: Unicode.Scalar, _ body: Bytes, ahead: Int) {
        let isOfStatement = body.first == UInt8(ascii: "S")
        switch type {
        case "P":
            if body.first == 0 { forgetUnnamed() }
            prepared(StatementKey(body), ahead: ahead)
        case "B": lastBind = (StatementKey(body), StatementKey(body.drop { $0 != 0 }.dropFirst()))
        case "D":
            let key = StatementKey(body.dropFirst())
            expectDescription(
                of: isOfStatement ? key : key == lastBind.portal ? lastBind.statement : nil, ahead)
        case "C" where isOfStatement: records[StatementKey(body.dropFirst())] = nil
        default: break
        }
    }

    /// Records the `PREPARE`, `EXECUTE` and `DEALLOCATE` statements that `scanner` found in a Query or Parse
    /// message. Those statements may still fail, so an entry stays in `dormant` until the proxy sees that the
    /// server no longer has its placeholder.
    mutating func handle(_ scanner: StatementScanner, isQuery: Bool, ahead: Int, isAborted: Bool) {
        for change in scanner.changes {
            switch change {
            case .prepare(let key): prepared(key, ahead: ahead)
            case .execute(let key):
                if isQuery, scanner.statementCount == 1 { expectDescription(of: key, ahead) }
            case .deallocate(let key): if !isAborted { records[key] = nil }
            }
        }
    }

    mutating func forgetUnnamed() { if !dormant.isEmpty { dormant[.unnamed] = nil } }

    private mutating func prepared(_ key: StatementKey, ahead: Int) {
        guard records.count < ProxyLimits.statements || records[key] != nil else {
            return isIncomplete = true
        }
        if dialectIndex == nil {
            if !dialects.contains(dialect), dialects.count < ProxyLimits.dialects { dialects.append(dialect) }
            dialectIndex = dialects.firstIndex(of: dialect).map { UInt16($0) } ?? Record.uncertain
        }
        records[key] = Record(dialect: dialectIndex ?? Record.uncertain, batch: batch(ahead))
    }

    private func batch(_ ahead: Int) -> UInt32 { answered &+ UInt32(truncatingIfNeeded: ahead) }
    private func isUnanswered(_ batch: UInt32) -> Bool { Int32(bitPattern: batch &- answered) >= 0 }

    private mutating func expectDescription(of statement: StatementKey?, _ ahead: Int) {
        describes.append((batch(ahead), statement))
    }

    // MARK: The server

    var awaitsDescription: Bool { describes.first?.batch == answered }

    mutating func handle(description type: Unicode.Scalar, _ body: Bytes) {
        guard let asked = type == "t" ? describes.first : describes.popFirst(), let key = asked.statement
        else {
            return
        }
        records[key]?.shape.handle(type, body)
    }

    /// Handles the command tag of a CommandComplete message. After `DISCARD ALL` or `DEALLOCATE ALL`, the
    /// named statements that were prepared earlier are forgotten.
    mutating func handle(tag: Bytes) {
        guard ["DISCARD ALL\0", "DEALLOCATE ALL\0"].contains(where: { tag.elementsEqual($0.utf8) }) else {
            return
        }
        let later = records.filter { $0.key == .unnamed || isUnanswered($0.value.batch) }
        (records, dormant, isIncomplete) = (later, dormant.filter { $0.key == .unnamed }, false)
    }

    mutating func batchAnswered() {
        answered &+= 1
        while let first = describes.first, !isUnanswered(first.batch) { describes.removeFirst() }
    }

    /// Records the settings under which the server parses statements from now on.
    ///
    /// - Parameter isChange: Whether a setting has changed, rather than being reported for the first time.
    ///   Postgres reports a change only at the end of the batch, so the statements in unanswered batches may
    ///   have been parsed under either value, and are marked as uncertain.
    mutating func follow(_ new: ParseSettings, isChange: Bool) {
        (dialect, dialectIndex) = (new, nil)
        guard isChange else { return }
        for (key, record) in records where isUnanswered(record.batch) {
            records[key]?.dialect = Record.uncertain
        }
    }
}
