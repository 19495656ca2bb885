internal import Platform

/// Restores one prepared statement after its session has moved to another server (docs/internals/sessions.md:
/// Prepared statements). Until then, the server has only a placeholder (*stand-in*) under the statement's
/// name.
///
/// The proxy parses the statement just before it forwards the client message that uses it, and in the same
/// transaction. An error therefore leaves the server in the same state as if the client's message had failed.
struct StatementRestoration {
    /// What the caller must do after the server has answered one round trip.
    enum Outcome: Equatable {
        case request([UInt8])
        /// The restoration is complete. The server has either the restored statement, or a newer statement
        /// that the client has prepared under the same name.
        case done
        /// The restoration failed, and the client must receive this error as the result of its own messages.
        case failed(ProtocolMessage)
    }

    /// The round trip that is in progress. `check` finds out whether the stand-in still exists, `trial`
    /// parses the text under another name, `refusal` provokes an error because the result columns have
    /// changed, and `last` replaces the stand-in and cleans up.
    private enum RestorationStep { case check, trial, refusal, last }

    /// The name of the proxy's own statement and portal. Both are named, so that the client's unnamed
    /// statement and portal are preserved.
    private static let own = [UInt8](InternalQuery.statementName)
    /// The error that Postgres sends when a prepared statement's result type has changed. Drivers recognize
    /// it by its routine name, and then prepare the statement again.
    private static let changedResult = ProtocolMessage(
        "E",
        [UInt8](
            "SERROR\0VERROR\0C0A000\0Mcached plan must not change result type\0RRevalidateCachedQuery\0\0"))

    let statement: DormantStatement
    var collector = FrameCollector()
    /// Whether the client has no extended-protocol messages that still await their Sync. Only then may the
    /// restoration end with a Sync of its own.
    private let ownsBatch: Bool
    /// The statements that undo the settings that were temporarily applied from the start of the client's
    /// query string.
    private var epilogue: [String] = []
    private var round = RestorationStep.check
    private var request: [UInt8] = []
    /// The number of CloseComplete messages that are still expected. The last one ends the current round
    /// trip.
    private var closes = 0
    private var isStandIn: Bool
    private var found = StatementTypeHashes()
    private var settings: [[UInt8]?] = []

    /// Prepares the first round trip of the restoration.
    ///
    /// - Parameter prefix: The SQL that precedes the statement's use in the client's query string (see
    ///   `StatementUse`). Any settings that it makes are applied temporarily, because parsing the statement
    ///   may depend on them.
    init(_ statement: DormantStatement, after prefix: [UInt8], in transcript: SessionProtocolState)
        throws(SessionObstacle)
    {
        (self.statement, ownsBatch) = (statement, !transcript.flow.isBatchOpen)
        isStandIn = statement.name.isEmpty
        if !prefix.isEmpty {
            let earlier = SQLStatement.all(
                in: prefix, escapesEverywhere: transcript.scanner.lexer.escapesEverywhere)
            let (isIdle, mark) = (
                transcript.flow.status == UInt8(ascii: "I"), "savepoint \"\(InternalQuery.statementName)\""
            )
            guard ownsBatch, isIdle || !earlier.contains(where: \.precedesSnapshot) else { throw .statement }
            epilogue = isIdle ? ["rollback"] : ["rollback to \(mark)", "release \(mark)"]
            run([UInt8](isIdle ? "begin" : mark))
            for setter in earlier where setter.onlySets { run(Array(setter.text)) }
        }
        if !statement.dialect.isEmpty {
            let calls = DormantStatement.settings.map { "pg_catalog.current_setting('\($0)')" }
            run([UInt8]("select " + calls.joined(separator: ", ")))
        }
        if !isStandIn { describe(statement.name) }
    }

    mutating func begin() -> [UInt8] { finish(.check) }

    /// Handles one message from the server. Returns nil while the answer to the current round trip is
    /// incomplete.
    mutating func handle(_ frame: ProtocolMessage) throws(SessionObstacle) -> Outcome? {
        switch frame.type {
        case "E":
            // In two cases the error cannot be passed on, so the session is terminated. If earlier statements
            // precede this one in the query string, the client would attribute the error to the first of
            // them. In the last round trip, the stand-in may already have been removed.
            guard epilogue.isEmpty, round != .last else { throw .statement }
            return .failed(round == .refusal && frame.field("C") == "26000" ? Self.changedResult : frame)
        case "D" where round == .check: settings = frame.values()
        case "T" where round == .check: isStandIn = frame.body.dropFirst(2).starts(with: Self.own + [0])
        case "t" where round == .trial, "T" where round == .trial, "n" where round == .trial:
            frame.body.withUnsafeBytes { found.handle(frame.type, $0) }
        case "3":
            closes -= 1
            if closes == 0, round != .last || !ownsBatch { return try nextRound() }
        case "Z" where round == .last: return .done
        default: break
        }
        return nil
    }

    /// Whether the statement on the server is the one from before the move. It is false if the client has
    /// replaced the stand-in with a statement of its own.
    var isRestored: Bool { isStandIn }

    private mutating func nextRound() throws(SessionObstacle) -> Outcome {
        guard let text = isStandIn ? statement.text : [] else { throw .statement }
        switch round {
        case .check where isStandIn:
            change(to: statement.dialect)
            // Parse the text under another name first, so that the stand-in survives if parsing fails.
            closeOwn()
            request += statement.parse(text, as: Self.own).bytes
            describe(Self.own)
            return .request(finish(.trial))
        case .check: return .request(finish(.last))
        case .trial:
            guard [0, found.parameters].contains(statement.shape.parameters) else { throw .statement }
            guard [0, found.columns].contains(statement.shape.columns) else {
                // The result columns have changed. Describing the proxy's closed statement makes the server
                // fail the batch, and the proxy replaces that error with `changedResult`.
                describe(Self.own)
                return .request(finish(.refusal))
            }
            close("S", statement.name)
            request += statement.parse(text, as: statement.name).bytes
            change(to: settings.map { $0 ?? [] })
            return .request(finish(.last))
        case .refusal: throw .statement
        case .last: return .done
        }
    }

    // MARK: Requests

    /// Adds requests that set parameters to `values` for the current transaction. Only those parameters are
    /// set in which the statement's original values differ from the session's.
    private mutating func change(to values: [[UInt8]]) {
        for index in statement.dialect.indices
        where index < min(settings.count, values.count) && settings[index] != statement.dialect[index] {
            let name = [UInt8](DormantStatement.settings[index])
            run([UInt8]("select pg_catalog.set_config($1, $2, true)"), [name, values[index]])
        }
    }

    private mutating func run(_ text: [UInt8], _ parameters: [[UInt8]] = []) {
        closeOwn()
        request += ProtocolMessage.parse(text, as: Self.own, textParameters: parameters.count).bytes
        request += ProtocolMessage.execution(of: Self.own, in: Self.own, parameters)
        close("P", Self.own)
    }

    private mutating func describe(_ name: [UInt8]) {
        request += ProtocolMessage("D", [UInt8(ascii: "S")] + name + [0]).bytes
    }
    private mutating func closeOwn() { close("S", Self.own) }

    private mutating func close(_ kind: Unicode.Scalar, _ name: [UInt8]) {
        request += ProtocolMessage("C", [UInt8(ascii: kind)] + name + [0]).bytes
        closes += 1
    }

    private mutating func finish(_ next: RestorationStep) -> [UInt8] {
        round = next
        for text in epilogue where next == .last { run([UInt8](text)) }
        closeOwn()
        return exchange(&request, with: []) + ProtocolMessage(next == .last && ownsBatch ? "S" : "H").bytes
    }
}
