/// The hash of a prepared statement's name. It ignores case, since the lexer does.
struct StatementKey: Hashable, Sendable {
    let value: UInt64

    static let unnamed = StatementKey([UInt8]())

    init(value: UInt64) { self.value = value }

    /// - Parameter name: may go on behind a zero byte. Postgres cuts names at 63 bytes.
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

/// FNV-1a, which is the same in every process.
struct Fingerprint {
    private(set) var value: UInt64 = 0xCBF2_9CE4_8422_2325

    /// Never 0.
    var short: UInt32 { UInt32(truncatingIfNeeded: value ^ value >> 32) | 1 }

    mutating func add(_ byte: UInt8) { value = (value ^ UInt64(byte)) &* 0x100_0000_01B3 }
}

/// What a client was told of a prepared statement's types. A hash is 0 if it was told nothing.
struct StatementShape: Equatable, Sendable {
    var parameters: UInt32 = 0
    var columns: UInt32 = 0

    /// Takes a ParameterDescription, a RowDescription or NoData.
    mutating func take(_ type: Unicode.Scalar, _ body: Bytes) {
        var (hash, behindName) = (Fingerprint(), 18)
        for (index, byte) in body.enumerated() {
            guard type == "T", index >= 2 else {
                hash.add(byte)
                continue
            }
            // Postgres compares name, type and modifier, and not the column's table or format.
            if behindName == 18 || (6..<16).contains(behindName) { hash.add(byte) }
            if behindName < 18 { behindName += 1 } else if byte == 0 { behindName = 0 }
        }
        if type == "t" { parameters = hash.short } else { columns = hash.short }
    }
}

/// The settings by which Postgres turns the text of a statement into constants. It reports all of them.
struct Dialect: Equatable, Sendable {
    static let names = ["TimeZone", "DateStyle", "IntervalStyle", "standard_conforming_strings"]

    /// In the order of `names`, with zero bytes between them.
    let values: [UInt8]
}

/// What Postgres does not show of a session's prepared statements, as the messages that pass tell it
/// (docs/internals/sessions.md: Prepared statements).
struct PreparedStatements: Sendable {
    struct Record: Equatable, Sendable {
        static let uncertain = UInt16.max

        var shape = StatementShape()
        /// An index of `dialects`.
        var dialect: UInt16
        /// The batch that has prepared it.
        var batch: UInt32
    }

    var records: [StatementKey: Record] = [:]
    var dialects: [Dialect] = []
    /// There were more statements than the limit.
    var isIncomplete = false
    /// Since a move the server has only a stand-in for each of these.
    var dormant: [StatementKey: DormantStatement] = [:]

    /// How many batches are answered.
    private var answered: UInt32 = 1
    private var dialect = Dialect(values: [])
    private var dialectIndex: UInt16?
    private var lastBind = (portal: StatementKey.unnamed, statement: StatementKey.unnamed)
    /// The requests that a description will answer, and which statement it is of.
    private var describes: ArraySlice<(batch: UInt32, statement: StatementKey?)> = []

    /// The session is on a new server, which has these statements and no others.
    mutating func arrived(with statements: [DormantStatement]) {
        let keys = Set(statements.map(\.key))
        records = records.filter { keys.contains($0.key) }
        dormant = Dictionary(statements.filter { !$0.isSimple }.map { ($0.key, $0) }) { $1 }
    }

    // MARK: The client

    /// Takes the beginning of a Parse, Bind, Describe or Close.
    ///
    /// - Parameter ahead: how many unanswered batches precede the message.
    mutating func take(client type: Unicode.Scalar, _ body: Bytes, ahead: Int) {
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

    /// Takes what the SQL of a Query or a Parse does. That may yet fail, so a dormant statement stays until
    /// the server is seen to lack its stand-in.
    mutating func take(_ scanner: StatementScanner, isQuery: Bool, ahead: Int, isAborted: Bool) {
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
        guard records.count < Limit.statements || records[key] != nil else { return isIncomplete = true }
        if dialectIndex == nil {
            if !dialects.contains(dialect), dialects.count < Limit.dialects { dialects.append(dialect) }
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

    mutating func take(description type: Unicode.Scalar, _ body: Bytes) {
        guard let asked = type == "t" ? describes.first : describes.popFirst(), let key = asked.statement
        else {
            return
        }
        records[key]?.shape.take(type, body)
    }

    /// Takes the tag of a CommandComplete.
    mutating func take(tag: Bytes) {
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

    /// - Parameter isChange: Postgres reports a change only at the end of the batch, so the statements that
    ///   were sent meanwhile may have been read either way.
    mutating func follow(_ new: Dialect, isChange: Bool) {
        (dialect, dialectIndex) = (new, nil)
        guard isChange else { return }
        for (key, record) in records where isUnanswered(record.batch) {
            records[key]?.dialect = Record.uncertain
        }
    }
}
