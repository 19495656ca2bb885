import Control
import Supervision

/// One request on the control socket, with the way back to its client.
struct ControlCall {
    let command: CommandID
    let arguments: Arguments
    let asker: ControlCredentials
    /// Hands a command to the node.
    let request: NodeRequest
    let id: ControlRequestID
    weak var server: ControlServer?

    /// Sends a line or a value ahead of the end.
    func tell(_ line: String) { server?.send(id, line: line) }

    @discardableResult
    func send(_ value: some Encodable) -> Bool {
        guard let json = try? JSON.bytes(of: value) else {
            fail(.refused, "internal error: the answer can't be encoded as JSON")
            return false
        }
        server?.send(id, data: json)
        return true
    }

    /// Ends the request with a value.
    func reply(_ value: some Encodable) { if send(value) { finish() } }

    func finish() { server?.finish(id, .done) }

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
