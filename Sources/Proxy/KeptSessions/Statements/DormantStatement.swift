internal import Platform

/// A prepared statement that a session has brought to another server, where it is parsed at its first use.
/// Parsing takes locks, which only the client's own transactions may wait for.
struct DormantStatement: Equatable, Sendable {
    /// Holds the statement's name on the server, so that DEALLOCATE and a second PREPARE work. It ends a
    /// session that runs it unseen by the proxy, as from a function.
    static let standIn = [UInt8](
        "select pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid()) "
            + "as \"\(Dialogue.statementName)\", pg_catalog.pg_sleep(1) /* stands in until the first use */")

    var name: [UInt8]
    /// Nil when the statement can't be restored as it was.
    var text: [UInt8]?
    /// As in a Parse.
    var types: [UInt8]
    var shape = StatementShape()
    /// The values of `settings` under which the text means what it did; empty if it does under all.
    var dialect: [[UInt8]] = []

    /// Parsing it takes no lock, so it needs no stand-in.
    var isSimple = false

    static let settings = Dialect.names + ["client_encoding"]

    var key: StatementKey { StatementKey(name) }

    func parse(_ text: [UInt8], as name: [UInt8]) -> Frame { Frame("P", name + [0] + text + [0] + types) }
}

extension DormantStatement {
    /// - Parameter isFromSQL: the text is the query string that had the PREPARE.
    init(_ name: [UInt8], text given: [UInt8], types: [UInt8], isFromSQL: Bool, in transcript: Transcript) {
        self.init(name: name, text: given, types: types)
        let (prepared, record) = (transcript.prepared, transcript.prepared.records[key])
        if given == Self.standIn, let known = prepared.dormant[key] {
            self = known
            return
        }
        let index = record.map { Int($0.dialect) }
        let values = index.map { prepared.dialects.indices.contains($0) ? prepared.dialects[$0] : nil }
        let own = (values ?? transcript.dialect)?.values.split(separator: 0, omittingEmptySubsequences: false)
        if isFromSQL {
            let escapes = own?.last?.elementsEqual("off".utf8) ?? transcript.scanner.lexer.escapesEverywhere
            let found = SQLStatement.all(in: given, escapesEverywhere: escapes).compactMap(\.prepared)
                .filter { [key] in $0.key == key }
            text = found.count == 1 ? Array(found[0].query) : nil
        }
        shape = record?.shape ?? shape
        guard let text, given != Self.standIn else {
            self.text = nil
            return
        }
        let hasConstants = zip(text, text.dropFirst() + [0]).contains { byte, next in
            byte == UInt8(ascii: "'") || byte >= 128 || byte == UInt8(ascii: "$") && next &- 48 >= 10
        }
        isSimple = SQLStatement.isSimple(text)
        guard hasConstants, !isSimple else { return }
        dialect = own.map { $0.map(Array.init) + [[UInt8](transcript.parameter("client_encoding"))] } ?? []
        if own == nil { self.text = nil }
    }
}

/// What a message of the client needs before the server may get it.
enum StatementUse: Equatable {
    case nothing
    /// Too little of the message has come to tell.
    case moreBytes
    /// - Parameter prefix: the statements that come before this one in the query string.
    case statement(StatementKey, prefix: [UInt8] = [])
}

extension Transcript {
    /// - Parameter bytes: begin with the message.
    func use(by bytes: Bytes) -> StatementUse {
        guard !prepared.dormant.isEmpty, flow.client.isBetweenMessages, !isBatchFailed,
            let type = bytes.first.map(Unicode.Scalar.init), "BDPQ".unicodeScalars.contains(type)
        else { return .nothing }
        guard bytes.count >= 5 else { return .moreBytes }
        let length = max(5, 1 + Int(Int32(bitPattern: UInt32(bigEndianBytes: bytes[1..<5]))))
        let needed = min(length, type == "B" ? Limit.nameBytes : Limit.statementBytes)
        guard bytes.count >= needed else { return .moreBytes }
        let body = bytes[5..<needed]
        let behindName = body.drop { $0 != 0 }.dropFirst()
        switch type {
        case "B": return use(ofNamed: StatementKey(behindName))
        case "D":
            return body.first == UInt8(ascii: "S") ? use(ofNamed: StatementKey(body.dropFirst())) : .nothing
        default: return use(bySQL: (type == "P" ? behindName : body).prefix { $0 != 0 })
        }
    }

    /// A statement that is an EXECUTE takes its types from the other one.
    private func use(ofNamed key: StatementKey) -> StatementUse {
        guard let statement = prepared.dormant[key] else { return .nothing }
        if case .statement(let inner, _) = use(bySQL: statement.text ?? []) { return .statement(inner) }
        return .statement(key)
    }

    private func use(bySQL text: some Collection<UInt8>) -> StatementUse {
        // Most statements are spared the lexer.
        var recent: UInt64 = 0
        let hasVerb = text.contains { byte in
            recent = recent << 8 | UInt64(byte | 0x20)
            return recent & 0xFF_FFFF_FFFF_FFFF == 0x65_7865_6375_7465
        }
        guard hasVerb else { return .nothing }
        let query = Array(text)
        var renewed: Set<StatementKey> = []
        let statements = SQLStatement.all(in: query, escapesEverywhere: scanner.lexer.escapesEverywhere)
        for (index, statement) in statements.enumerated() {
            if let key = statement.executed.first(where: {
                prepared.dormant[$0] != nil && !renewed.contains($0)
            }) {
                return .statement(key, prefix: index == 0 ? [] : Array(query[..<statement.text.startIndex]))
            }
            if let key = statement.prepared?.key { renewed.insert(key) }
        }
        return .nothing
    }
}
