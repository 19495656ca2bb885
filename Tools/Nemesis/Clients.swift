internal import Consensus
internal import Lab
internal import Platform
internal import Synchronization

/// Applications that go on whatever happens: one for each load and each endpoint.
final class Clients: Sendable {
    /// The time from the start of one operation to the start of the next.
    private static let beat: Duration = .milliseconds(30)

    /// Of each client, by its name.
    private let work: [(name: String, load: any Load, endpoint: Endpoint)]
    private let history: History
    private let hasEnded = Atomic(false)
    private let threads = Mutex<[Thread]>([])

    init(_ loads: [any Load], through endpoints: [Endpoint], _ history: History) {
        self.history = history
        work = loads.enumerated().flatMap { number, load in
            endpoints.map { ("\(load.name)-\(number + 1)-\($0.node)", load, $0) }
        }
    }

    var names: Set<String> { Set(work.map(\.name)) }

    func start(_ random: inout SeededRandom) throws {
        for (name, load, endpoint) in work {
            let own = SeededRandom(seed: random.next())
            let thread = try Thread.start(name: name) { [self] in go(name, load, endpoint, own) }
            threads.withLock { $0.append(thread) }
        }
    }

    /// Waits for the last operations.
    func stop() {
        hasEnded.store(true, ordering: .relaxed)
        let running = threads.withLock { threads in
            defer { threads = [] }
            return threads
        }
        running.forEach { $0.join() }
    }

    private func go(_ name: String, _ load: any Load, _ endpoint: Endpoint, _ seeded: SeededRandom) {
        var random = seeded
        var session: Session?
        while !hasEnded.load(ordering: .relaxed) {
            let began = Moment.current
            if session == nil { session = try? Session(endpoint, within: .seconds(2)) }
            if let open = session, !act(name, load, open, &random) { session = nil }
            pause(Self.beat - (.current - began))
        }
    }

    /// - Returns: whether the session may be used again.
    private func act(
        _ name: String, _ load: any Load, _ session: Session, _ random: inout SeededRandom
    ) -> Bool {
        var operation = ClientOperation(name, .insert)
        (operation.sent, operation.major) = (history.now, session.major)
        do throws(SessionError) {
            try load.act(session, &operation, &random)
            operation.outcome = .done
        } catch .refused {
            operation.outcome = .refused
        } catch {
            operation.outcome = .unknown
        }
        operation.answered = history.now
        history.note(operation)
        return operation.outcome == .done
    }
}
