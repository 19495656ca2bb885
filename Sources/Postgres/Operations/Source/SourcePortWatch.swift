internal import CPostgres
internal import Glibc
internal import Platform
internal import Supervision
internal import Synchronization

/// Notices a primary of the source that starts again, even if it stops before the next look
/// (docs/internals/standby-clusters.md: Promotion).
///
/// A thread logs in at the primary, waits for the end of the local WAL receiver, and then keeps trying the
/// primary's port. It runs for as long as the leader looks at the source.
final class SourcePortWatch: Sendable {
    private static let interval = Duration.milliseconds(20)
    /// A longer time without knowledge of the port is a lapse.
    private static let longestGap = Duration.seconds(1)
    /// One lost packet makes no such gap.
    private static let connectTimeout = Duration.milliseconds(450)
    private static let answerTimeout = Duration.seconds(3)
    /// The login takes a walsender of the source, so it stands in for the stream only this long.
    private static let longestLogin = Duration.seconds(5)
    private static let retention = Duration.seconds(20)
    /// By data directory.
    private static let all = Mutex<[String: SourcePortWatch]>([:])

    private struct State {
        var plan: SourceSurvey?
        /// Nil while no thread runs.
        var wantedUntil: Deadline?
        var port = SourceView.Port()
        var host: SourceLogin.Host?
        /// The thread is to log in at `host`, also without a stream from there.
        var isLoginDue = false
        var knownUntil = Deadline.zero
    }

    private typealias Stream = (receiver: ProcessHandle, upstream: Upstream)

    private enum Answer {
        case refused
        /// A postmaster has the port, and lets no client in.
        case closing
        case open
        case silent
    }

    private let instance: PostgresInstance
    private let state = Mutex(State())

    private init(_ instance: PostgresInstance) { self.instance = instance }

    /// Starts the instance's watch, or keeps it running.
    static func renewed(for plan: SourceSurvey, _ instance: PostgresInstance) throws -> SourcePortWatch {
        let watch = all.withLock { all in
            let watch = all[instance.dataDirectory] ?? SourcePortWatch(instance)
            all[instance.dataDirectory] = watch
            return watch
        }
        try watch.state.withLock { state in
            if state.wantedUntil == nil { try Thread.start(name: "source-port") { watch.run() }.detach() }
            (state.plan, state.wantedUntil) = (plan, Deadline.after(retention))
        }
        return watch
    }

    /// - Parameter primary: the host that a look has just found to be the primary.
    func report(primary: SourceLogin.Host?) -> SourceView.Port {
        state.withLock { state in
            guard let primary, primary != state.host else { return }
            (state.host, state.isLoginDue) = (primary, true)
            state.port.lapse = "\(primary) has become the source cluster's primary"
        }
        if primary == nil { checkGap() }
        return state.withLock { $0.port }
    }

    private func lapse(_ reason: String) { state.withLock { $0.port.lapse = $0.port.lapse ?? reason } }

    private func checkGap() {
        guard state.withLock({ $0.knownUntil.isPast }) else { return }
        lapse("monitoring of the source cluster's primary was interrupted for more than a second")
    }

    private func noteKnown() { state.withLock { $0.knownUntil = Deadline.after(Self.longestGap) } }

    private var isUnbroken: Bool {
        state.withLock { $0.port.lapse == nil && $0.wantedUntil?.isPast == false }
    }

    // MARK: the thread

    /// Nil ends the thread.
    private func nextPlan() -> SourceSurvey? {
        state.withLock { state in
            if state.wantedUntil?.isPast != false { (state.wantedUntil, state.plan) = (nil, nil) }
            return state.plan
        }
    }

    private func takeDueLogin(of plan: SourceSurvey) -> Upstream? {
        let host = state.withLock { state in
            defer { state.isLoginDue = false }
            return state.isLoginDue ? state.host : nil
        }
        return plan.hosts.first { $0.address == host?.address && $0.port == host?.port }
    }

    private func run() {
        var local: Connection?
        // The WAL receiver that is known to stream from a standby.
        var cascaded: Int32?
        while let plan = nextPlan() {
            do {
                let session = try local ?? instance.openSession(until: .after(Self.answerTimeout))
                local = session
                if let upstream = takeDueLogin(of: plan) {
                    _ = try watch(upstream, plan, session)
                } else if let stream = try findStream(from: plan.hosts, session),
                    stream.receiver.pid != cascaded
                {
                    cascaded = try watch(stream.upstream, plan, session) ? nil : stream.receiver.pid
                } else {
                    Deadline.pause(Self.interval * 2)
                }
            } catch {
                local = nil
                state.withLock {
                    $0.port.lapse = "the source cluster's primary could not be monitored: \(error)"
                }
                let isRefused = (error as? PostgresError)?.state?.isAuthorization == true
                Deadline.pause(.milliseconds(isRefused ? 500 : 100))
            }
        }
    }

    private func findStream(from hosts: [Upstream], _ local: Connection) throws -> Stream? {
        let question = "select pid, sender_host, sender_port from pg_stat_wal_receiver"
        guard let row = try local.query(question, until: .after(Self.answerTimeout)).first,
            let upstream = hosts.first(where: { $0.address == row[1] && String($0.port) == row[2] }),
            let pid = row[0].flatMap({ Int32($0) }), let entry = ProcessTable.entry(pid)
        else { return nil }
        return try ProcessHandle(entry).map { ($0, upstream) }
    }

    /// Returns at the next lapse.
    ///
    /// - Returns: whether the host was a primary of this cluster's system.
    private func watch(_ upstream: Upstream, _ plan: SourceSurvey, _ local: Connection) throws -> Bool {
        guard let (address, receiver) = try logIn(at: upstream, plan, local) else { return false }
        while isUnbroken, receiver?.waitUntilGone(until: .after(Self.interval * 5)) == false {
            noteKnown()
        }
        var wasDown = false
        while isUnbroken {
            let answer = try knock(at: address, as: upstream.role)
            checkGap()
            if answer == .open || answer == .closing && wasDown {
                lapse(
                    "the source cluster's primary \(address) still accepted connections after replication "
                        + "from that server had ended")
                state.withLock { $0.isLoginDue = true }
                break
            }
            if answer != .silent { noteKnown() }
            wasDown = wasDown || answer == .refused
            Deadline.pause(Self.interval)
        }
        lapse("this member did not monitor the source cluster's primary continuously")
        return true
    }

    /// Notes where the primary is, and stays logged in for a while, since a new stream may end at once.
    ///
    /// - Returns: nil if it is no primary of this system, and no receiver if the login has ended first.
    private func logIn(at upstream: Upstream, _ plan: SourceSurvey, _ local: Connection) throws
        -> (address: SocketAddress, receiver: ProcessHandle?)?
    {
        let (_, session, server) = try SurveySource.ask(upstream, from: instance)
        guard server.isPrimary, server.systemIdentifier == plan.systemIdentifier,
            let address = Sockets.peerAddress(PQsocket(session.connection))
        else {
            state.withLock { if $0.host == server.host, !$0.isLoginDue { $0.host = nil } }
            return nil
        }
        noteKnown()
        state.withLock { state in
            state.port.logins += 1
            (state.port.primaryAt, state.port.lapse, state.host) = (server.position, nil, server.host)
        }
        let end = Deadline.after(Self.longestLogin)
        while isUnbroken {
            let isOver = end.isPast
            let stream = isOver ? try findStream(from: [upstream], local) : nil
            if session.wait(for: Int16(POLLIN), until: .after(Self.interval)) { break }
            noteKnown()
            if let stream { return (address, stream.receiver) }
            if isOver {
                lapse(
                    "this standby cluster was not streaming from the source cluster's primary")
            }
        }
        return (address, nil)
    }

    /// Sends a startup packet and no password, as `pg_isready` does.
    private func knock(at address: SocketAddress, as role: String) throws(SystemError) -> Answer {
        do throws(SystemError) {
            let fd = try Sockets.connect(to: address)
            defer { close(fd) }
            guard isReady(fd, for: POLLOUT, within: Self.connectTimeout) else { return .silent }
            if let error = Sockets.connectionError(fd) { throw error }
            let body = [0, 3, 0, 0] + Array("user\0\(role)\0replication\0true\0\0".utf8)
            _ = try Sockets.write(fd, UInt32(4 + body.count).bigEndianBytes + body)
            return try answer(on: fd)
        } catch {
            if error.code == ECONNREFUSED { return .refused }
            if error.code == ECONNRESET || error.code == EPIPE { return .closing }
            throw error
        }
    }

    /// A postmaster that exits leaves its last connections waiting, and then resets them.
    private func answer(on fd: Int32) throws(SystemError) -> Answer {
        let deadline = Deadline.after(Self.answerTimeout)
        while !isReady(fd, for: POLLIN, within: Self.interval) {
            if deadline.isPast { return .open }
            checkGap()
            noteKnown()
        }
        var bytes = [UInt8](repeating: 0, count: 512)
        let count = try system("read") { read(fd, &bytes, bytes.count) }
        let refusal = Array("C\(SQLState.cannotConnectNow)".utf8)[...]
        return count == 0 || bytes.split(separator: 0).contains(refusal) ? .closing : .open
    }

    private func isReady(_ fd: Int32, for event: Int32, within time: Duration) -> Bool {
        var wait = pollfd(fd: fd, events: Int16(event), revents: 0)
        return poll(&wait, 1, Int32(time / .milliseconds(1))) > 0
    }
}
