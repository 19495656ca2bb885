import Config
import FoundationEssentials
import Glibc
import Platform
import Postgres

/// The primary's end of the Postgres sessions that the agents relay for `matriarch connect`. The command
/// drives each session with a series of `SessionRelayRequest` requests.
///
/// Each session is a connection to Postgres' Unix socket, where peer authentication admits the agent's role.
final class RelayedSessions {
    /// The maximum number of concurrent sessions. Each session occupies up to two of the limited connections
    /// to the control socket of the agent that the command talks to.
    private static let mostAtOnce = 8
    /// How long a session may go without a request from its command before it is closed.
    private static let keepFor = Duration.seconds(30)

    /// The connection to Postgres of one relayed session.
    private final class Connection {
        let fd: Int32
        var askedAt = BootClock.now()
        /// A callback that answers the pending read request; nil if no read is pending.
        var wake: (() -> Void)?

        init(fd: Int32) { self.fd = fd }
    }

    private let node: any NodeView
    private let loop: EventLoop
    private var connections: [String: Connection] = [:]

    init(node: any NodeView, loop: EventLoop) {
        self.node = node
        self.loop = loop
    }

    func handle(_ step: SessionRelayRequest, _ reply: @escaping (AccountRequestReply) -> Void) {
        if step.relay == .open { return reply(open()) }
        guard let ticket = step.ticket, let connection = connections[ticket] else {
            return reply(AccountRequestReply(.forgotten))
        }
        connection.askedAt = BootClock.now()
        switch step.relay {
        case .read: awaitBytes(connection, reply)
        case .write: reply(Self.write(step.bytes, to: connection))
        case .open, .close:
            end(ticket)
            reply(AccountRequestReply(.lastPart))
        }
    }

    private func open() -> AccountRequestReply {
        let (me, configuration) = (node.me, node.configuration)
        guard node.openPrimary == me else {
            return AccountRequestReply(
                .notNow,
                "\(me) was expected to be the primary, but does not accept writes at the "
                    + "moment. See `matriarch status`")
        }
        guard connections.count < Self.mostAtOnce else {
            return AccountRequestReply(
                .notNow, "\(me) is already relaying \(Self.mostAtOnce) sessions for matriarch commands")
        }
        let ticket = SecureRandom.key()
        let path = "\(configuration.runtimeDirectory)/.s.PGSQL.\(configuration.postgresPort)"
        do { connections[ticket] = Connection(fd: try Sockets.connect(to: .unix(path))) } catch {
            return AccountRequestReply(.notNow, "\(me): \(error)")
        }
        endWhenIdle(ticket)
        return AccountRequestReply(.ticket, ticket)
    }

    private func end(_ ticket: String) {
        guard let connection = connections.removeValue(forKey: ticket) else { return }
        connection.wake.take()?()
        close(connection.fd)
    }

    private func endWhenIdle(_ ticket: String) {
        guard let askedAt = connections[ticket]?.askedAt else { return }
        let limit = askedAt + Self.keepFor
        guard !limit.isPast else { return end(ticket) }
        loop.at(limit) { [weak self] in self?.endWhenIdle(ticket) }
    }

    private func awaitBytes(_ connection: Connection, _ reply: @escaping (AccountRequestReply) -> Void) {
        connection.wake.take()?()
        do { try loop.watch(connection.fd, .read) { _ in connection.wake.take()?() } } catch {
            return reply(AccountRequestReply(.lastPart, "\(error)"))
        }
        let timer = loop.after(AccountJobs.longestWait) {
            connection.wake.take()?()
        }
        connection.wake = { [loop, fd = connection.fd] in
            loop.cancel(timer)
            loop.unwatch(fd)
            reply(Self.read(fd))
        }
    }

    private static func read(_ fd: Int32) -> AccountRequestReply {
        var room = [UInt8](repeating: 0, count: SessionRelayRequest.mostBytes)
        switch room.withUnsafeMutableBytes({ try? Sockets.read(fd, into: $0) }) {
        case .bytes(let count): return AccountRequestReply(.part, Data(room[..<count]).base64EncodedString())
        case .wouldBlock: return AccountRequestReply(.running)
        case .closed, nil: return AccountRequestReply(.lastPart)
        }
    }

    private static func write(_ text: String?, to connection: Connection) -> AccountRequestReply {
        guard let bytes = Data(base64Encoded: text ?? "") else { return AccountRequestReply(.lastPart) }
        if bytes.isEmpty { return AccountRequestReply(.running, "0") }
        switch try? Sockets.write(connection.fd, [UInt8](bytes)) {
        case .bytes(let count): return AccountRequestReply(.running, String(count))
        case .wouldBlock: return AccountRequestReply(.running, "0")
        case .closed, nil: return AccountRequestReply(.lastPart)
        }
    }
}
