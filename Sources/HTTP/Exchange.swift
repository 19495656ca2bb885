internal import Platform

/// An HTTP request, reduced to what the endpoints need: its path, its query arguments and its arrival time.
struct HTTPRequest {
    let path: String
    var arguments: [(name: String, value: String)] = []
    /// The time at which the request arrived. All parts of the response are computed for this one instant.
    let now: Instant

    /// Returns the first value of the query argument `name`, or nil if the request has no such argument.
    subscript(name: String) -> String? { arguments.first { $0.name == name }?.value }
}

struct HTTPResponse: Equatable {
    let status: UInt32
    let type: String
    let body: [UInt8]

    static func text(_ status: UInt32, _ text: String) -> HTTPResponse {
        HTTPResponse(status: status, type: "text/plain; charset=utf-8", body: Array(text.utf8))
    }

    static func json(_ status: UInt32, _ body: [UInt8]) -> HTTPResponse {
        HTTPResponse(status: status, type: "application/json", body: body)
    }
}

/// One HTTP endpoint: its paths, a short description, and the function that computes its response.
struct HTTPEndpoint: Sendable {
    let paths: [String]
    let summary: String
    let answer: @Sendable (AgentStateSnapshot, HTTPRequest) -> HTTPResponse
    /// For an endpoint that must query Postgres, the function that turns the request into an LSN query. It is
    /// nil for endpoints that are answered from the agent's latest `AgentStateSnapshot`.
    var question: (@Sendable (HTTPRequest) throws(BadRequest) -> LSNRequest)?
}

extension HTTPEndpoint {
    init(
        _ path: String, summary: String,
        question: @escaping @Sendable (HTTPRequest) throws(BadRequest) -> LSNRequest
    ) {
        self.init(path, summary: summary) { _, _ in
            .text(503, "this node does not run Postgres, so it has no LSN\n")
        }
        self.question = question
    }

    init(
        _ path: String, summary: String,
        answer: @escaping @Sendable (AgentStateSnapshot, HTTPRequest) -> HTTPResponse
    ) {
        self.init(paths: [path], summary: summary, answer: answer)
    }
}
