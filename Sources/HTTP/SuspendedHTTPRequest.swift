internal import CMicroHTTP
internal import Synchronization

/// An HTTP request that is suspended until its response is available. It does not occupy a thread while it
/// waits.
final class SuspendedHTTPRequest: Sendable {
    private enum State {
        case new
        /// The request is suspended. The value is libmicrohttpd's handle for it, stored as an integer so that
        /// any thread may use it.
        case waiting(UInt)
        case answered(HTTPResponse)
    }

    private let state = Mutex(State.new)

    /// Suspends the request. This must be called on the server's thread, from within the request handler.
    func hold(_ request: OpaquePointer) {
        // This object is retained here, and the server's `release` callback releases it when the request has
        // ended.
        let handle = cmicrohttp_hold(request, Unmanaged.passRetained(self).toOpaque())
        state.withLock { $0 = .waiting(UInt(bitPattern: handle)) }
    }

    /// Sets the response and resumes the request. Any thread may call this method, and only the first call
    /// has an effect.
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
        let held = Unmanaged<SuspendedHTTPRequest>.fromOpaque(ticket).takeUnretainedValue()
        return held.state.withLock { if case .answered(let response) = $0 { response } else { nil } }
    }
}

/// The set of all suspended requests. It limits their number, so that connections remain free for health
/// checks, and it answers all of them when the server stops.
final class SuspendedHTTPRequests: Sendable {
    private struct State {
        var requests: [ObjectIdentifier: SuspendedHTTPRequest] = [:]
        var isStopping = false
    }

    private let limit: Int
    private let state = Mutex(State())

    init(limit: Int) { self.limit = limit }

    /// Suspends `request` and adds it to the set.
    ///
    /// - Returns: False if the limit is reached or the server is stopping. The request is then not suspended.
    func hold(_ request: OpaquePointer, _ held: SuspendedHTTPRequest) -> Bool {
        state.withLock { state in
            guard !state.isStopping, state.requests.count < limit else { return false }
            state.requests[ObjectIdentifier(held)] = held
            held.hold(request)
            return true
        }
    }

    func answer(_ held: SuspendedHTTPRequest, _ response: HTTPResponse) {
        // The request is resumed while the lock is held. Once `stop` has taken the lock, no other thread can
        // therefore still be calling into libmicrohttpd.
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
