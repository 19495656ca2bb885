internal import CMicroHTTP
internal import Synchronization

/// A request that is answered later, and takes no thread until then.
final class HeldRequest: Sendable {
    private enum State {
        case new
        /// The library's handle, as a number: it may be used from any thread.
        case waiting(UInt)
        case answered(HTTPResponse)
    }

    private let state = Mutex(State.new)

    /// On the server's thread, while the request is being looked at.
    func hold(_ request: OpaquePointer) {
        // Released when the request is over.
        let handle = cmicrohttp_hold(request, Unmanaged.passRetained(self).toOpaque())
        state.withLock { $0 = .waiting(UInt(bitPattern: handle)) }
    }

    /// The first answer counts. From any thread.
    func answer(_ response: HTTPResponse) {
        let handle: UInt? = state.withLock { state in
            guard case .waiting(let handle) = state else { return nil }
            state = .answered(response)
            return handle
        }
        if let handle { cmicrohttp_resume(OpaquePointer(bitPattern: handle)) }
    }

    static func response(for request: OpaquePointer) -> HTTPResponse? {
        guard let ticket = cmicrohttp_ticket(request) else { return nil }
        let held = Unmanaged<HeldRequest>.fromOpaque(ticket).takeUnretainedValue()
        return held.state.withLock { if case .answered(let response) = $0 { response } else { nil } }
    }
}

/// The waiting requests. Their limit leaves room for checks, and all are answered when the server stops.
final class HeldRequests: Sendable {
    private struct State {
        var requests: [ObjectIdentifier: HeldRequest] = [:]
        var isStopping = false
    }

    private let limit: Int
    private let state = Mutex(State())

    init(limit: Int) { self.limit = limit }

    /// - Returns: false when too many wait already.
    func hold(_ request: OpaquePointer, _ held: HeldRequest) -> Bool {
        state.withLock { state in
            guard !state.isStopping, state.requests.count < limit else { return false }
            state.requests[ObjectIdentifier(held)] = held
            held.hold(request)
            return true
        }
    }

    func answer(_ held: HeldRequest, _ response: HTTPResponse) {
        // Under the lock: when `stop` has it, nobody is at the library any more.
        state.withLock { state in
            state.requests.removeValue(forKey: ObjectIdentifier(held))
            held.answer(response)
        }
    }

    func stop() {
        state.withLock { state in
            state.isStopping = true
            for held in state.requests.values { held.answer(.text(503, "this node is being stopped\n")) }
            state.requests = [:]
        }
    }
}
