internal import Platform

/// Parses a `DormantStatement` just before the client's message that uses it, in the same transaction
/// (docs/internals/sessions.md: Prepared statements). An error leaves the server as that message would have.
struct StatementRestoration {
    enum Outcome: Equatable {
        case request([UInt8])
        /// The server has the statement, or another one that the client has given its name.
        case done
        /// The client's batch has failed with this error.
        case failed(Frame)
    }

    private enum Round { case check, trial, refusal, last }

    /// Neither is the client's unnamed one.
    private static let own = [UInt8](Dialogue.statementName)
    /// Drivers know it by its routine, and prepare the statement anew.
    private static let changedResult = Frame(
        "E",
        [UInt8](
            "SERROR\0VERROR\0C0A000\0Mcached plan must not change result type\0RRevalidateCachedQuery\0\0"))

    let statement: DormantStatement
    var collector = FrameCollector()
    /// Nobody else has begun a batch, so this one may end it.
    private let ownsBatch: Bool
    /// What undoes the settings that were taken from the beginning of the query string.
    private var epilogue: [String] = []
    private var round = Round.check
    private var request: [UInt8] = []
    /// A round is over with its last CloseComplete.
    private var closes = 0
    private var isStandIn: Bool
    private var found = StatementShape()
    private var settings: [[UInt8]?] = []

    /// - Parameter prefix: see `StatementUse`. Its settings are tried out, since the statement may need them.
    init(_ statement: DormantStatement, after prefix: [UInt8], in transcript: Transcript)
        throws(SessionObstacle)
    {
        (self.statement, ownsBatch) = (statement, !transcript.flow.isBatchOpen)
        isStandIn = statement.name.isEmpty
        if !prefix.isEmpty {
            let earlier = SQLStatement.all(
                in: prefix, escapesEverywhere: transcript.scanner.lexer.escapesEverywhere)
            let (isIdle, mark) = (
                transcript.flow.status == UInt8(ascii: "I"), "savepoint \"\(Dialogue.statementName)\""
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

    /// - Returns: nil while the round's answer is not complete.
    mutating func take(_ frame: Frame) throws(SessionObstacle) -> Outcome? {
        switch frame.type {
        case "E":
            // The client would take it for the error of its first statement, or the stand-in is gone.
            guard epilogue.isEmpty, round != .last else { throw .statement }
            return .failed(round == .refusal && frame.field("C") == "26000" ? Self.changedResult : frame)
        case "D" where round == .check: settings = frame.values()
        case "T" where round == .check: isStandIn = frame.body.dropFirst(2).starts(with: Self.own + [0])
        case "t" where round == .trial, "T" where round == .trial, "n" where round == .trial:
            frame.body.withUnsafeBytes { found.take(frame.type, $0) }
        case "3":
            closes -= 1
            if closes == 0, round != .last || !ownsBatch { return try nextRound() }
        case "Z" where round == .last: return .done
        default: break
        }
        return nil
    }

    /// Whether the statement is the one that the session has brought.
    var isRestored: Bool { isStandIn }

    private mutating func nextRound() throws(SessionObstacle) -> Outcome {
        guard let text = isStandIn ? statement.text : [] else { throw .statement }
        switch round {
        case .check where isStandIn:
            change(to: statement.dialect)
            // Under another name, so that a failure leaves the stand-in.
            closeOwn()
            request += statement.parse(text, as: Self.own).bytes
            describe(Self.own)
            return .request(finish(.trial))
        case .check: return .request(finish(.last))
        case .trial:
            guard [0, found.parameters].contains(statement.shape.parameters) else { throw .statement }
            guard [0, found.columns].contains(statement.shape.columns) else {
                // Any error will do.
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

    /// Of the settings in which the statement differs from the session.
    private mutating func change(to values: [[UInt8]]) {
        for index in statement.dialect.indices
        where index < min(settings.count, values.count) && settings[index] != statement.dialect[index] {
            let name = [UInt8](DormantStatement.settings[index])
            run([UInt8]("select pg_catalog.set_config($1, $2, true)"), [name, values[index]])
        }
    }

    private mutating func run(_ text: [UInt8], _ parameters: [[UInt8]] = []) {
        closeOwn()
        request += Frame.parse(text, as: Self.own, textParameters: parameters.count).bytes
        request += Frame.execution(of: Self.own, in: Self.own, parameters)
        close("P", Self.own)
    }

    private mutating func describe(_ name: [UInt8]) {
        request += Frame("D", [UInt8(ascii: "S")] + name + [0]).bytes
    }
    private mutating func closeOwn() { close("S", Self.own) }

    private mutating func close(_ kind: Unicode.Scalar, _ name: [UInt8]) {
        request += Frame("C", [UInt8(ascii: kind)] + name + [0]).bytes
        closes += 1
    }

    private mutating func finish(_ next: Round) -> [UInt8] {
        round = next
        for text in epilogue where next == .last { run([UInt8](text)) }
        closeOwn()
        return exchange(&request, with: []) + Frame(next == .last && ownsBatch ? "S" : "H").bytes
    }
}
