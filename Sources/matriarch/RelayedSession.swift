import FoundationEssentials
import Glibc
import Platform
import Postgres

/// One connection to the primary's Unix socket, which the agents carry (`RelayStep`).
struct RelayedSession: Sendable {
    /// Sends one step to the local agent. The answer is nil when that agent can't be asked.
    typealias Send = @Sendable (RelayStep) -> AccountProgress?

    /// A client that says nothing for this many milliseconds is reported as alive.
    private static let reportEvery: Int32 = 5000

    private let send: Send
    private let member: String?
    private let ticket: String

    init(_ send: @escaping Send) throws(PostgresError) {
        let answer = send(RelayStep(.open))
        guard let answer, answer.state == .ticket else {
            let older =
                "an agent gave no usable answer. Check that matriarchd is running and up to date, first on "
                + "this node and then on the primary"
            let reason = answer.flatMap { $0.text.isEmpty ? nil : $0.text } ?? older
            throw PostgresError(.refused, "connecting through the agents", reason)
        }
        (self.send, member, ticket) = (send, answer.member, answer.text)
    }

    private func ask(_ action: RelayStep.Action, _ bytes: ArraySlice<UInt8>? = nil) -> AccountProgress? {
        let text = bytes.map { Data($0).base64EncodedString() }
        return send(RelayStep(action, member: member, ticket: ticket, bytes: text))
    }

    func end() { _ = ask(.close) }

    /// Carries bytes both ways until one side ends. The caller closes `client`.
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
        var room = [UInt8](repeating: 0, count: RelayStep.mostBytes)
        while true {
            Self.wait(client, for: POLLIN)
            switch room.withUnsafeMutableBytes({ try? Sockets.read(client, into: $0) }) {
            case .bytes(let count): guard deliver(room[..<count], of: client) else { return }
            case .wouldBlock: guard deliver([], of: client) else { return }
            case .closed, nil: return
            }
        }
    }

    /// - Returns: false when the session has ended.
    private func deliver(_ bytes: ArraySlice<UInt8>, of client: Int32) -> Bool {
        var rest = bytes
        repeat {
            guard let answer = ask(.write, rest), answer.state == .running, let count = Int(answer.text)
            else { return false }
            rest = rest.dropFirst(max(0, count))
            // While Postgres reads nothing, only the client's hangup ends the wait.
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
