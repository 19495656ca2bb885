public import Platform
public import Supervision

/// A request for this node's LSN, which is the last LSN written on a primary, or the last LSN replayed on a
/// standby.
public struct LSNRequest: Hashable, Sendable {
    /// The LSN to wait for before answering; nil to get the current LSN without waiting.
    public let target: LSN?
    public let deadline: Deadline
}

/// A function that answers a `LSNRequest` asynchronously. It must call `answer` exactly once, from any
/// thread, and no later than shortly after the question's deadline.
public typealias LSNRequestHandler =
    @Sendable (LSNRequest, _ answer: @escaping @Sendable (WALWaitResult) -> Void) -> Void

/// The endpoints `/lsn` and `/lsn/wait`. An application uses them to read its own writes from a standby: it
/// gets the primary's LSN, and waits until the standby has replayed that LSN.
enum LSNEndpoints {
    /// The timeout for reading the current LSN. Postgres answers immediately unless it hangs.
    private static let timeout = Duration.seconds(2)
    private static let (usual, longest) = (Duration.seconds(5), Duration.seconds(60))

    static let endpoints = [
        HTTPEndpoint(
            "/lsn",
            summary: "this node's WAL position: the last LSN written on a primary, or replayed on a standby",
            question: { request in LSNRequest(target: nil, deadline: request.now + timeout) }),
        HTTPEndpoint(
            "/lsn/wait",
            summary: "waits until this node reaches an LSN (?lsn=0/5000148&timeout=2s); 504 on timeout",
            question: waiting),
    ]

    private static func waiting(_ request: HTTPRequest) throws(BadRequest) -> LSNRequest {
        guard let target = request["lsn"].flatMap({ LSN($0) }) else {
            throw BadRequest("lsn=\(request["lsn"] ?? ""): must be an LSN such as 0/5000148")
        }
        guard let text = request["timeout"] else {
            return LSNRequest(target: target, deadline: request.now + usual)
        }
        guard let time = duration(text), time <= longest else {
            throw BadRequest("timeout=\(text): must be a time such as 2s or 500ms, at most 60s")
        }
        return LSNRequest(target: target, deadline: request.now + time)
    }

    private static func duration(_ text: String) -> Duration? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        let units: [Substring: Duration] = ["ms": .milliseconds(1), "s": .seconds(1)]
        guard let number = Int64(digits), let unit = units[text.dropFirst(digits.count)] else { return nil }
        return unit * number
    }

    static func response(_ answer: WALWaitResult) -> HTTPResponse {
        switch answer {
        case .reached(let place): .text(200, "\(place)\n")
        case .late(let place): .text(504, "timed out: this node has only reached LSN \(place)\n")
        case .unknown(let why): .text(503, "\(why)\n")
        }
    }
}

/// An invalid HTTP request, which is answered with status 400. The text says what is wrong and how to correct
/// it.
struct BadRequest: Error {
    let text: String
    init(_ text: String) { self.text = text }
}
