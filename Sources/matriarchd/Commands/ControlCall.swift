import Control
import FoundationEssentials
import Supervision

/// One request on the control socket, with the way back to its client.
struct ControlCall {
    let command: CommandID
    let arguments: [String: String]
    let asker: ControlCredentials
    /// Hands a command to the node.
    let request: NodeRequest
    let id: ControlRequestID
    weak var server: ControlServer?

    /// Encodes a value as the HTTP endpoints do, with sorted keys.
    static func json(_ value: some Encodable) throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return try encoder.encode(value)
    }

    /// Ends the request with a value.
    func reply(_ value: some Encodable) {
        guard let json = try? Self.json(value) else {
            return fail(.refused, "the answer can't be encoded as JSON")
        }
        server?.send(id, data: Array(json))
        server?.finish(id, .done)
    }

    func fail(_ code: ExitCode, _ reason: String?) { server?.finish(id, code, reason: reason) }

    /// Hands a command to the node and ends the request with the node's answer.
    func submit(_ command: Command) { request(command, conclude) }

    func conclude(_ answer: CommandAnswer) {
        switch answer.verdict {
        case .accepted: reply(answer)
        case .refused: fail(.refused, answer.reason)
        case .tryAgain: fail(.tryAgain, answer.reason)
        }
    }
}
