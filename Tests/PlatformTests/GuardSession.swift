import Testing

@testable import Platform

/// A connection to the guard that keeps the events which come while it waits for an answer.
final class GuardSession {
    private let client: GuardClient
    private var events: [GuardEvent] = []

    init(socketPath: String, session: Int64?, timeout: Duration = .seconds(2)) throws {
        client = try GuardClient(
            socketPath: socketPath, session: session, timeout: timeout)
    }

    func request(
        _ request: GuardRequest, timeout: Duration = .seconds(2)
    ) throws(GuardFailure) -> GuardAnswer {
        try client.request(request, timeout: timeout) { events.append($0) }
    }

    /// Asks for what must be consented to.
    @discardableResult
    func expectDone(
        _ request: GuardRequest, sourceLocation: SourceLocation = #_sourceLocation
    ) throws -> GuardState {
        let answer = try self.request(request, timeout: .seconds(20))
        if case .done = answer { return answer.state }
        Issue.record("\(request): \(answer)", sourceLocation: sourceLocation)
        return answer.state
    }

    /// Asks for what must be refused for `reason`.
    func expectRefused(
        _ request: GuardRequest, _ reason: String, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let answer = try self.request(request, timeout: .seconds(20))
        if case .refused(_, reason, _) = answer { return }
        Issue.record("\(request): \(answer), not refused as \(reason)", sourceLocation: sourceLocation)
    }

    func expectEvent(
        _ kind: GuardEvent.Kind, maybeAfter other: GuardEvent.Kind? = nil,
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws -> GuardState {
        let deadline = BootClock.now() + .seconds(30)
        if events.isEmpty, case .event(let event) = try client.receive(until: deadline) { events = [event] }
        let found = try #require(events.first, "no event, waited for \(kind)", sourceLocation: sourceLocation)
        events.removeFirst()
        if found.kind == other { return try expectEvent(kind, sourceLocation: sourceLocation) }
        #expect(found.kind == kind, sourceLocation: sourceLocation)
        return found.state
    }
}
