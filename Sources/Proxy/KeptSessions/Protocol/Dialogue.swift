internal import Platform

/// One round trip of the proxy's own with a session's server. It uses a named statement, so the client's
/// unnamed one stays. The first column of each row says what the row is.
struct Dialogue {
    static let statementName = "matriarch proxy"
    private static let name = [UInt8](statementName)

    struct Failure {
        /// What a failure of the batch means for the session; nil when that depends on the error.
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
    /// Until then a ReadyForQuery answers a Sync of the client.
    private(set) var hasBegun = false

    // MARK: The request

    mutating func run(_ statement: String, _ parameters: [UInt8]...) { run([UInt8](statement), parameters) }

    mutating func run(_ statement: [UInt8], _ parameters: [[UInt8]] = []) {
        if statement != prepared {
            closeStatement()
            send(Frame.parse(statement, as: Self.name, textParameters: parameters.count))
            prepared = statement
        }
        request += Frame.execution(of: Self.name, in: [], parameters)
    }

    mutating func send(_ frame: Frame) { request += frame.bytes }

    /// Ends a batch. An error skips the rest of its own batch only.
    mutating func sync(failingAs obstacle: SessionObstacle?) {
        send(Frame("S"))
        batches.append(obstacle)
        prepared = nil
    }

    /// Runs statements in a transaction that can write nothing.
    mutating func transaction(failingAs obstacle: SessionObstacle, _ body: (inout Dialogue) -> Void) {
        run("begin isolation level read committed, read only")
        body(&self)
        sync(failingAs: obstacle)
        run("commit")
        sync(failingAs: obstacle)
    }

    /// - Returns: the whole request.
    mutating func finish() -> [UInt8] {
        closeStatement()
        sync(failingAs: .unreadable)
        return exchange(&request, with: [])
    }

    private mutating func closeStatement() { send(Frame("C", [UInt8(ascii: "S")] + Self.name + [0])) }

    // MARK: The answer

    var isAnswered: Bool { answeredBatches == batches.count }

    mutating func take(_ frame: Frame) {
        guard !isAnswered else { return }
        hasBegun = true
        answerBytes += frame.body.count
        switch frame.type {
        case "Z": answeredBatches += 1
        case "E":
            failures.append(
                Failure(
                    obstacle: batches[answeredBatches], state: frame.field("C"), message: frame.field("M")))
        case _ where answerBytes >= Limit.imageBytes: break
        case "D": rows.append(frame.values())
        default: break
        }
    }

    /// The first failure that ends the session.
    var obstacle: SessionObstacle? {
        answerBytes >= Limit.imageBytes ? .tooLarge : failures.lazy.compactMap(\.obstacle).first
    }

    /// The rows of one kind: a name, and a value unless that is null.
    func rows(_ kind: String) -> [(name: [UInt8], value: [UInt8]?)] {
        let kind = [UInt8](kind)
        return rows.filter { $0.count == 3 && $0[0] == kind }.map { ($0[1] ?? [], $0[2]) }
    }
}

extension Frame {
    private static let textType: UInt32 = 25

    static func parse(_ text: [UInt8], as name: [UInt8], textParameters count: Int) -> Frame {
        let types = (0..<count).flatMap { _ in textType.bigEndianBytes }
        return Frame("P", name + [0] + text + [0] + UInt16(count).bigEndianBytes + types)
    }

    /// A Bind and an Execute.
    static func execution(of statement: [UInt8], in portal: [UInt8], _ parameters: [[UInt8]]) -> [UInt8] {
        var bind = portal + [0] + statement + [0, 0, 0]
        bind += UInt16(parameters.count).bigEndianBytes
        bind += parameters.flatMap { UInt32($0.count).bigEndianBytes + $0 }
        return Frame("B", bind + [0, 0]).bytes + Frame("E", portal + [0, 0, 0, 0, 0]).bytes
    }
}
