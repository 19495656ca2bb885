internal import CPostgres
internal import Glibc
internal import Platform
internal import Supervision
internal import Synchronization

/// Monitors the primary of the *source*, the external cluster from which this standby cluster replicates. It
/// detects that this primary has started again, even if it stops again before the next periodic probe. After
/// such a restart the source may have writes that a promotion of this cluster would lose
/// (docs/internals/standby-clusters.md: Promotion).
///
/// A thread logs in to the source's primary, waits until the local WAL receiver exits, and then polls the
/// primary's port. The thread runs for as long as this member, as the leader, keeps probing the source. A
/// *lapse* is any event after which a restart can no longer be ruled out.
final class SourceRestartMonitor: Sendable {
    private static let interval = Duration.milliseconds(20)
    /// The longest time for which the state of the source's primary may be unknown. After a longer gap, a
    /// restart can no longer be ruled out.
    private static let longestGap = Duration.seconds(1)
    /// The timeout for one TCP connection attempt. It is less than half of `longestGap`, so that one lost
    /// packet does not interrupt the monitoring.
    private static let connectTimeout = Duration.milliseconds(450)
    private static let answerTimeout = Duration.seconds(3)
    /// The time for which the monitor's own session shows that the source's primary is running, before the
    /// WAL receiver must take over that task. The time is limited because the session occupies a walsender on
    /// the source.
    private static let longestLogin = Duration.seconds(5)
    /// The time for which the thread keeps running after the last call of `renewed`.
    private static let retention = Duration.seconds(20)
    /// All monitors in this process, keyed by the path of the local data directory.
    private static let all = Mutex<[String: SourceRestartMonitor]>([:])

    private struct State {
        var plan: SourceProbeRequest?
        /// The deadline at which the monitoring thread exits unless it is renewed; nil while no thread is
        /// running.
        var wantedUntil: Deadline?
        var port = SourceClusterStatus.PrimaryPortObservation()
        var host: SourceConnectionSettings.Host?
        /// Whether the thread must log in to `host` next, even if the local WAL receiver is not streaming
        /// from that host.
        var isLoginDue = false
        /// The deadline by which the state of the source's primary must be confirmed again.
        var knownUntil = Deadline.zero
    }

    private typealias Stream = (receiver: ProcessHandle, upstream: Upstream)

    /// The result of one connection attempt to the port of the source's primary.
    private enum PortProbeResult {
        case refused
        /// A postmaster is listening on the port but admits no clients, for example because it is shutting
        /// down.
        case closing
        case open
        case silent
    }

    private let instance: PostgresInstance
    private let state = Mutex(State())

    private init(_ instance: PostgresInstance) { self.instance = instance }

    /// Returns the monitor for the given Postgres instance. It starts the monitor's thread if necessary, and
    /// keeps the thread running for another `retention`.
    static func renewed(for plan: SourceProbeRequest, _ instance: PostgresInstance) throws
        -> SourceRestartMonitor
    {
        let watch = all.withLock { all in
            let watch = all[instance.dataDirectory] ?? SourceRestartMonitor(instance)
            all[instance.dataDirectory] = watch
            return watch
        }
        try watch.state.withLock { state in
            if state.wantedUntil == nil { try Thread.start(name: "source-port") { watch.run() }.detach() }
            (state.plan, state.wantedUntil) = (plan, Deadline.after(retention))
        }
        return watch
    }

    /// Returns the monitor's current findings.
    ///
    /// - Parameter primary: The host that the periodic probe has just found to be the source's primary; nil
    ///   if it found no primary.
    func report(primary: SourceConnectionSettings.Host?) -> SourceClusterStatus.PrimaryPortObservation {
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

    /// Returns the parameters of the latest probe, or nil if the monitor was not renewed in time and the
    /// thread must exit.
    private func nextPlan() -> SourceProbeRequest? {
        state.withLock { state in
            if state.wantedUntil?.isPast != false { (state.wantedUntil, state.plan) = (nil, nil) }
            return state.plan
        }
    }

    private func takeDueLogin(of plan: SourceProbeRequest) -> Upstream? {
        let host = state.withLock { state in
            defer { state.isLoginDue = false }
            return state.isLoginDue ? state.host : nil
        }
        return plan.hosts.first { $0.address == host?.address && $0.port == host?.port }
    }

    private func run() {
        var local: Connection?
        // The PID of a WAL receiver that is known to stream from a standby of the source, and not from its
        // primary. That stream is not checked again.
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

    /// Logs in to the host `upstream` and monitors it. This function returns as soon as a restart of that
    /// host's Postgres can no longer be ruled out.
    ///
    /// - Returns: Whether the host was a primary with this cluster's system identifier. If it was not,
    ///   nothing was monitored.
    private func watch(_ upstream: Upstream, _ plan: SourceProbeRequest, _ local: Connection) throws -> Bool {
        guard let (address, receiver) = try logIn(at: upstream, plan, local) else { return false }
        while isUnbroken, receiver?.waitUntilGone(until: .after(Self.interval * 5)) == false {
            noteKnown()
        }
        var wasDown = false
        while isUnbroken {
            let answer = try probeSourcePort(at: address, as: upstream.role)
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

    /// Logs in to the source's primary, and records its WAL position. The session stays open for
    /// `longestLogin`, because a replication stream that has only just started may end again immediately.
    ///
    /// - Returns: The primary's address, and the local WAL receiver that streams from it. The receiver is nil
    ///   if the session or the monitoring ended before a stream was found. The whole result is nil if the
    ///   host is not a primary with this cluster's system identifier.
    private func logIn(at upstream: Upstream, _ plan: SourceProbeRequest, _ local: Connection) throws
        -> (address: SocketAddress, receiver: ProcessHandle?)?
    {
        let (_, session, server) = try SourceClusterProbe.ask(upstream, from: instance)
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

    /// Checks whether a Postgres server at `address` accepts connections. Like `pg_isready`, it sends a
    /// startup packet but no password.
    private func probeSourcePort(at address: SocketAddress, as role: String) throws(SystemError)
        -> PortProbeResult
    {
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

    /// Waits for the server's reply to the startup packet, and classifies the reply. A delay is not yet a
    /// sign of a running server, because an exiting postmaster leaves its last connections unanswered and
    /// then resets them.
    private func answer(on fd: Int32) throws(SystemError) -> PortProbeResult {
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
