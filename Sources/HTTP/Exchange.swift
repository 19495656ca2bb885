internal import Platform

/// A request as the endpoints see it.
struct HTTPRequest {
    let path: String
    var arguments: [(name: String, value: String)] = []
    /// When it came: all parts of an answer are about one moment.
    let now: Instant

    /// The first value of an argument.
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

/// One row of the table of what can be asked.
struct HTTPEndpoint: Sendable {
    let paths: [String]
    let summary: String
    let answer: @Sendable (HTTPReport, HTTPRequest) -> HTTPResponse
    /// What only Postgres can answer; nil for all that is known beforehand.
    var question: (@Sendable (HTTPRequest) throws(BadRequest) -> LogQuestion)?
}

extension HTTPEndpoint {
    init(
        _ path: String, summary: String,
        question: @escaping @Sendable (HTTPRequest) throws(BadRequest) -> LogQuestion
    ) {
        self.init(path, summary: summary) { _, _ in
            .text(503, "this node does not run Postgres, so it has no LSN\n")
        }
        self.question = question
    }

    init(
        _ path: String, summary: String,
        answer: @escaping @Sendable (HTTPReport, HTTPRequest) -> HTTPResponse
    ) {
        self.init(paths: [path], summary: summary, answer: answer)
    }
}
