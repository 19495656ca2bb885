import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

/// Logins of the role `app` through every node and port, each compared with the rules of its time.
final class LoginStream: Sendable {
    /// The method that Postgres must ask for, by the name of the node that the client calls.
    typealias Verdicts = [String: String]

    private struct State {
        var rules: [Verdicts]
        /// The newest rules whose command has returned.
        var inForce = 0
        var decided: [Endpoint: Int] = [:]
        var wrong: [String] = []
        var isStopped = false
    }

    private let endpoints: [Endpoint]
    private let state: Mutex<State>
    private let threads = Mutex<[Thread]>([])

    init(_ cluster: Cluster, under rules: Verdicts) throws {
        endpoints = cluster.nodes.flatMap { [$0.entrance, $0.database, $0.readers] }
        state = Mutex(State(rules: [rules]))
        for endpoint in endpoints {
            let thread = try Thread.start(name: "logins") { [self] in
                while !state.withLock({ $0.isStopped }) {
                    logIn(at: endpoint)
                    pause(.milliseconds(20))
                }
            }
            threads.withLock { $0.append(thread) }
        }
    }

    /// Runs a command that brings these rules into force.
    func change(to rules: Verdicts, by command: () throws -> Void) rethrows {
        state.withLock { $0.rules.append(rules) }
        try command()
        state.withLock { $0.inForce = $0.rules.count - 1 }
    }

    /// Waits until Postgres has decided on a few more logins at each endpoint.
    func awaitLogins() {
        let before = state.withLock { $0.decided }
        waitUntil("logins are decided at every endpoint", within: Arena.timeout) {
            let now = state.withLock { $0.decided }
            return endpoints.allSatisfy { now[$0, default: 0] >= before[$0, default: 0] + 3 }
        }
    }

    /// - Returns: the logins that neither the old rules nor the new ones decide so.
    @discardableResult
    func stop() -> [String] {
        state.withLock { $0.isStopped = true }
        for thread in threads.withLock({ all in
            defer { all = [] }; return all
        }) { thread.join() }
        return state.withLock { $0.wrong }
    }

    private func logIn(at endpoint: Endpoint) {
        let oldest = state.withLock { $0.inForce }
        guard let method = Self.method(at: endpoint) else { return }
        state.withLock { state in
            state.decided[endpoint, default: 0] += 1
            let allowed = state.rules[oldest...].compactMap { $0[endpoint.node] }
            guard !allowed.contains(method) else { return }
            state.wrong.append(
                "\(method) at \(endpoint.node):\(endpoint.port) after change \(oldest), not \(allowed)")
        }
    }

    /// What Postgres answers a startup packet with; nil when its rules were not asked.
    private static func method(at endpoint: Endpoint) -> String? {
        guard let address = SocketAddress(host: endpoint.address, port: UInt16(endpoint.port)),
            let socket = try? Sockets.connect(to: address)
        else { return nil }
        defer { close(socket) }
        func isReady(for event: Int32) -> Bool {
            var watched = pollfd(fd: socket, events: Int16(event), revents: 0)
            return poll(&watched, 1, 30_000) == 1
        }
        let body: [UInt8] = [0, 3, 0, 0] + Array("user\0app\0database\0postgres\0\0".utf8)
        let packet: [UInt8] = [0, 0, 0, UInt8(body.count + 4)] + body
        var answer = [UInt8](repeating: 0, count: 1000)
        guard isReady(for: POLLOUT), (try? Sockets.write(socket, packet)) == .bytes(packet.count),
            isReady(for: POLLIN), recv(socket, &answer, answer.count, 0) >= 9
        else { return nil }
        if answer[0] == UInt8(ascii: "R") {
            return [0: "trust", 3: "password"][answer[8]] ?? "scram-sha-256"
        }
        return String(decoding: answer, as: UTF8.self).contains("pg_hba.conf") ? "reject" : nil
    }
}
