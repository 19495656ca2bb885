import FoundationEssentials
import Glibc
import Platform
import Postgres

/// One connection to the Unix socket of the primary's Postgres, tunnelled through the agents. The
/// connection's bytes are exchanged with the local agent in `SessionRelayRequest` messages.
struct RelayedSession: Sendable {
    /// A function that sends one step to the local agent and returns the reply, or nil if that agent cannot
    /// be asked.
    typealias Send = @Sendable (SessionRelayRequest) -> AccountRequestReply?

    /// The keepalive interval, in milliseconds. If the client program sends nothing for this long, an empty
    /// write tells the agents that the session is still in use.
    private static let reportEvery: Int32 = 5000

    private let send: Send
    private let member: String?
    private let ticket: String

    init(_ send: @escaping Send) throws(PostgresError) {
        let answer = send(SessionRelayRequest(.open))
        guard let answer, answer.state == .ticket else {
            let older =
                "an agent gave no usable answer. Check that matriarchd is running and up to date, first on "
                + "this node and then on the primary"
            let reason = answer.flatMap { $0.text.isEmpty ? nil : $0.text } ?? older
            throw PostgresError(.refused, "connecting through the agents", reason)
        }
        (self.send, member, ticket) = (send, answer.member, answer.text)
    }

    private func ask(_ action: SessionRelayRequest.Action, _ bytes: ArraySlice<UInt8>? = nil)
        -> AccountRequestReply?
    {
        let text = bytes.map { Data($0).base64EncodedString() }
        return send(SessionRelayRequest(action, member: member, ticket: ticket, bytes: text))
    }

    func end() { _ = ask(.close) }

    /// Relays bytes in both directions between the socket `client` and the primary, until either side closes
    /// the connection. The caller must close `client` afterwards.
    func carry(_ client: Int32) throws(SystemError) {
        let answers: Thread
        do {
            answers = try Thread.start(name: "answers") {
                carryAnswers(to: client)
                shutdown(client, Int32(SHUT_RDWR))
            }
        } catch {
            end()
            throw error
        }
        carryRequests(from: client)
        end()
        answers.join()
    }

    private func carryRequests(from client: Int32) {
        var room = [UInt8](repeating: 0, count: SessionRelayRequest.mostBytes)
        while true {
            Self.wait(client, for: POLLIN)
            switch room.withUnsafeMutableBytes({ try? Sockets.read(client, into: $0) }) {
            case .bytes(let count): guard deliver(room[..<count], of: client) else { return }
            case .wouldBlock: guard deliver([], of: client) else { return }
            case .closed, nil: return
            }
        }
    }

    /// Sends `bytes` to the primary, and retries until all of them have been accepted.
    ///
    /// - Returns: False if the session has ended, and true otherwise.
    private func deliver(_ bytes: ArraySlice<UInt8>, of client: Int32) -> Bool {
        var rest = bytes
        repeat {
            guard let answer = ask(.write, rest), answer.state == .running, let count = Int(answer.text)
            else { return false }
            rest = rest.dropFirst(max(0, count))
            // Postgres is not accepting more data, so the loop pauses and retries without a time limit. It
            // gives up only if the client disconnects.
            if count == 0, !rest.isEmpty, Self.wait(client, for: 0, milliseconds: 20) { return false }
        } while !rest.isEmpty
        return true
    }

    private func carryAnswers(to client: Int32) {
        while let answer = ask(.read) {
            if answer.state == .running { continue }
            guard answer.state == .part, let bytes = Data(base64Encoded: answer.text) else { return }
            var rest = [UInt8](bytes)[...]
            while !rest.isEmpty {
                switch try? Sockets.write(client, rest) {
                case .bytes(let count): rest = rest.dropFirst(count)
                case .wouldBlock: Self.wait(client, for: POLLOUT)
                case .closed, nil: return
                }
            }
        }
    }

    @discardableResult
    private static func wait(_ fd: Int32, for event: Int32, milliseconds: Int32 = reportEvery) -> Bool {
        var watched = pollfd(fd: fd, events: Int16(event), revents: 0)
        return poll(&watched, 1, milliseconds) == 1
    }
}
