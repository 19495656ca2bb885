internal import Platform

/// A set of queries that the proxy itself runs on a client session's server connection in one round trip,
/// together with their results.
///
/// The queries use a named prepared statement, so that the client's unnamed statement is preserved. Each
/// result row has three columns: the kind of the row, a name and a value. A *batch* is the messages up to a
/// Sync.
struct InternalQuery {
    static let statementName = "matriarch proxy"
    private static let name = [UInt8](statementName)

    /// An error that the server reported for one batch.
    struct Failure {
        /// The reason why the session cannot move after this error, or nil if the caller decides that from
        /// the SQLSTATE.
        let obstacle: SessionObstacle?
        let state: String
        let message: String
    }

    private(set) var request: [UInt8] = []
    private var batches: [SessionObstacle?] = []
    private var prepared: [UInt8]?

    private var answeredBatches = 0
    private var answerBytes = 0
    private var rows: [[[UInt8]?]] = []
    private(set) var failures: [Failure] = []
    /// Whether the server has begun to answer these queries. A ReadyForQuery that arrives before then answers
    /// an earlier Sync from the client.
    private(set) var hasBegun = false

    // MARK: The request

    mutating func run(_ statement: String, _ parameters: [UInt8]...) { run([UInt8](statement), parameters) }

    mutating func run(_ statement: [UInt8], _ parameters: [[UInt8]] = []) {
        if statement != prepared {
            closeStatement()
            send(ProtocolMessage.parse(statement, as: Self.name, textParameters: parameters.count))
            prepared = statement
        }
        request += ProtocolMessage.execution(of: Self.name, in: [], parameters)
    }

    mutating func send(_ frame: ProtocolMessage) { request += frame.bytes }

    /// Ends the current batch with a Sync. After an error, the server skips only the rest of the batch that
    /// failed. `obstacle` is what an error in this batch means for the session.
    mutating func sync(failingAs obstacle: SessionObstacle?) {
        send(ProtocolMessage("S"))
        batches.append(obstacle)
        prepared = nil
    }

    /// Adds the statements from `body` to the request, inside a read-only transaction.
    mutating func transaction(failingAs obstacle: SessionObstacle, _ body: (inout InternalQuery) -> Void) {
        run("begin isolation level read committed, read only")
        body(&self)
        sync(failingAs: obstacle)
        run("commit")
        sync(failingAs: obstacle)
    }

    /// Ends the request by closing the proxy's prepared statement, and returns all the bytes to send to the
    /// server.
    mutating func finish() -> [UInt8] {
        closeStatement()
        sync(failingAs: .unreadable)
        return exchange(&request, with: [])
    }

    private mutating func closeStatement() {
        send(ProtocolMessage("C", [UInt8(ascii: "S")] + Self.name + [0]))
    }

    // MARK: The answer

    var isAnswered: Bool { answeredBatches == batches.count }

    mutating func handle(_ frame: ProtocolMessage) {
        guard !isAnswered else { return }
        hasBegun = true
        answerBytes += frame.body.count
        switch frame.type {
        case "Z": answeredBatches += 1
        case "E":
            failures.append(
                Failure(
                    obstacle: batches[answeredBatches], state: frame.field("C"), message: frame.field("M")))
        case _ where answerBytes >= ProxyLimits.imageBytes: break
        case "D": rows.append(frame.values())
        default: break
        }
    }

    /// The reason why the session cannot move, taken from an oversized answer or from the first error that
    /// has such a reason. It is nil if there is none.
    var obstacle: SessionObstacle? {
        answerBytes >= ProxyLimits.imageBytes ? .tooLarge : failures.lazy.compactMap(\.obstacle).first
    }

    /// Returns the name and the value of each result row whose first column is `kind`. An SQL NULL value is
    /// returned as nil.
    func rows(_ kind: String) -> [(name: [UInt8], value: [UInt8]?)] {
        let kind = [UInt8](kind)
        return rows.filter { $0.count == 3 && $0[0] == kind }.map { ($0[1] ?? [], $0[2]) }
    }
}

extension ProtocolMessage {
    private static let textType: UInt32 = 25

    static func parse(_ text: [UInt8], as name: [UInt8], textParameters count: Int) -> ProtocolMessage {
        let types = (0..<count).flatMap { _ in textType.bigEndianBytes }
        return ProtocolMessage("P", name + [0] + text + [0] + UInt16(count).bigEndianBytes + types)
    }

    /// Returns a Bind and an Execute message that run the prepared `statement` in `portal` with `parameters`.
    static func execution(of statement: [UInt8], in portal: [UInt8], _ parameters: [[UInt8]]) -> [UInt8] {
        var bind = portal + [0] + statement + [0, 0, 0]
        bind += UInt16(parameters.count).bigEndianBytes
        bind += parameters.flatMap { UInt32($0.count).bigEndianBytes + $0 }
        return ProtocolMessage("B", bind + [0, 0]).bytes
            + ProtocolMessage("E", portal + [0, 0, 0, 0, 0]).bytes
    }
}
