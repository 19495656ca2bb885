import Control
import Supervision

/// One request on the agent's control socket, with methods that send the reply to its client.
struct ControlCall {
    let command: CommandID
    let arguments: Arguments
    let asker: ControlCredentials
    /// The function that submits a command to the node's state machine.
    let request: NodeRequest
    let id: ControlRequestID
    weak var server: ControlServer?

    /// Sends the client a line of text, without ending the request.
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

    /// Sends the client `value` as JSON, and ends the request successfully.
    func reply(_ value: some Encodable) { if send(value) { finish() } }

    func finish() { server?.finish(id, .done) }

    func fail(_ code: ExitCode, _ reason: String?) { server?.finish(id, code, reason: reason) }

    /// Submits a command to the node's state machine, and ends the request with the answer.
    func submit(_ command: Command) { request(command, conclude) }

    func conclude(_ answer: CommandAnswer) {
        switch answer.verdict {
        case .accepted: reply(answer)
        case .refused: fail(.refused, answer.reason)
        case .tryAgain: fail(.tryAgain, answer.reason)
        }
    }
}
