internal import FoundationEssentials
internal import Lab
internal import Platform
internal import Synchronization

/// The clients' operations and all that was done to the cluster, in memory for the judges and in a file for
/// people: a JSON object on each line.
final class History: Sendable {
    private struct State {
        var clientOperations: [ClientOperation] = []
        var facts: [Fact] = []
        var acknowledgements: [Int] = []
        /// When each client was last told that something is done.
        var lastDone: [String: Int] = [:]
        var text: [UInt8] = []
        var failure: String?
    }

    private static let flushAt = 1 << 16
    let path: String
    private let start = Moment.current
    private let startedAt = Date()
    private let state = Mutex(State())

    init(at path: String) throws {
        self.path = path
        if Files.exists(path) { throw LabError("\(path) is there already") }
        _ = try Files.append(path, [], mode: 0o644)
    }

    /// Microseconds since the history began.
    var now: Int { Int((Moment.current - start) / .microseconds(1)) }

    /// A moment of the history by the machine's clock, to the millisecond.
    func clockTime(at moment: Int) -> String {
        Date.ISO8601FormatStyle(includingFractionalSeconds: true).format(startedAt + Double(moment) / 1e6)
    }

    func moment(of clockTime: String) throws -> Int {
        let date = try Date.ISO8601FormatStyle(includingFractionalSeconds: true).parse(clockTime)
        return Int(date.timeIntervalSince(startedAt) * 1e6)
    }

    func note(_ operation: ClientOperation) {
        state.withLock { state in
            state.clientOperations.append(operation)
            if operation.outcome == .done { state.lastDone[operation.client] = operation.answered }
            if operation.outcome == .done, operation.kind != .read {
                state.acknowledgements.append(operation.answered)
            }
            append(operation, &state)
        }
    }

    func note(_ mark: Mark) { state.withLock { append(mark, &$0) } }

    func note(_ record: Operation.Record) { state.withLock { append(record, &$0) } }

    func note(_ fact: Fact) {
        state.withLock { state in
            state.facts.append(fact)
            append(fact, &state)
        }
    }

    private func append(_ line: some Encodable, _ state: inout State) {
        do {
            state.text += Array(try JSONEncoder().encode(line)) + [UInt8(ascii: "\n")]
            if state.text.count >= History.flushAt { try flush(&state) }
        } catch {
            state.failure = "\(error)"
        }
    }

    private func flush(_ state: inout State) throws {
        _ = try Files.append(path, state.text)
        state.text = []
    }

    var clientOperations: [ClientOperation] { state.withLock { $0.clientOperations } }
    var facts: [Fact] { state.withLock { $0.facts } }

    /// - Throws: when a line could not be written.
    func finish() throws {
        try state.withLock { state in
            try flush(&state)
            if let failure = state.failure { throw LabError("\(path): \(failure)") }
        }
    }

    /// The clients that have had an operation acknowledged since a moment.
    func served(since moment: Int) -> Set<String> {
        state.withLock { Set($0.lastDone.filter { $0.value > moment }.keys) }
    }

    /// Whether writes were acknowledged after a moment.
    func isWritten(since moment: Int) -> Bool {
        state.withLock { ($0.acknowledgements.last ?? 0) > moment }
    }

    /// The longest time without an acknowledged write that ended after `moment`.
    func longestGap(since moment: Int, begunBefore end: Int = .max) -> Duration {
        longestGap(in: state.withLock { $0.acknowledgements }, moment, end)
    }

    /// Among the times of more than three seconds without an acknowledged write that ended after `moment`,
    /// the one whose length is nearest to `length`; nil if there is none.
    func gap(nearest length: Duration, since moment: Int) -> ClosedRange<Duration>? {
        let times = state.withLock { $0.acknowledgements }.sorted()
        let gaps = zip(times, times.dropFirst()).filter { $1 > moment }.map { Duration.microseconds($1 - $0) }
        return gaps.filter { $0 > .seconds(3) }.min {
            max($0 - length, length - $0) < max($1 - length, length - $1)
        }
        .map { $0...$0 }
    }

    /// The median of `longestGap` among the clients. In a drain one may write on while all others are held.
    func usualGap(since moment: Int, begunBefore end: Int) -> Duration {
        let writes = clientOperations.filter { $0.outcome == .done && $0.kind != .read }
        let gaps = Dictionary(grouping: writes, by: \.client).values.map {
            longestGap(in: $0.map(\.answered), moment, end)
        }
        return gaps.isEmpty ? .zero : gaps.sorted()[gaps.count / 2]
    }

    private func longestGap(in acknowledgements: [Int], _ moment: Int, _ end: Int) -> Duration {
        let times = acknowledgements.sorted() + [now]
        let gaps = zip(times, times.dropFirst()).filter { $1 > moment && $0 < end }.map { $1 - $0 }
        return .microseconds(gaps.max() ?? 0)
    }
}
