internal import CProxyTLS
internal import Glibc
internal import Platform

/// The saved state of a `ProtocolAwareSession`, a session whose protocol messages the proxy reads. The proxy
/// hands this record to its new binary during an upgrade. A binary that does not know these fields relays the
/// session without reading it.
///
/// The type is `@unchecked Sendable` because the thread that creates a record stops using the objects in it.
struct FollowedSessionRecord: Equatable, @unchecked Sendable {
    var flow = ProtocolMessageTracker()
    /// The client address that Postgres sees for this session. It is saved because the session cannot look it
    /// up once the TLS relay process owns the server connection.
    var seenAs: SocketAddress?
    /// The TLS state of the client connection. Like `serverTLS`, it is nil if the connection has no TLS, or
    /// once the TLS relay process has taken it over.
    var clientTLS: ProxyTLSConnection?
    var serverTLS: ProxyTLSConnection?
    var kept: KeptSessionRecord?

    init(_ followed: ProtocolAwareSession) {
        let session = followed.session
        (flow, seenAs, kept) = (followed.flow, session.seenAs, session.kept.map(KeptSessionRecord.init))
        (clientTLS, serverTLS) = (session.clientTLS, session.serverTLS)
    }

    static func == (left: FollowedSessionRecord, right: FollowedSessionRecord) -> Bool {
        var payloads = (UpgradeState.Payload(), UpgradeState.Payload())
        return left.pairs(&payloads.0).elementsEqual(right.pairs(&payloads.1), by: ==)
            && payloads.0.bytes == payloads.1.bytes
    }

    func resume(in session: Session) -> ProtocolAwareSession {
        let followed =
            kept.map { KeptSession(session, startup: $0.startup, record: $0) }
            ?? ProtocolAwareSession(session)
        followed.flow = flow
        (session.clientTLS, session.serverTLS, session.knownSeenAs) = (clientTLS, serverTLS, seenAs)
        for leg in [clientTLS, serverTLS] { leg?.room = session.worker.tls.room }
        if flow.isLoggedIn {
            session.worker.cancelHandler.keys.note(followed, as: kept?.serverKey ?? flow.cancelKey)
        }
        return followed
    }

    // MARK: As text

    func pairs(_ payload: inout UpgradeState.Payload) -> [(String, String)] {
        let own = [
            ("batch", flow.isBatchOpen), ("answer", flow.hasAnswerBegun), ("miscounted", flow.isMiscounted),
        ]
        let flags = (own + (kept?.flags ?? [])).filter(\.1).map(\.0)
        let pairs = [
            ("flags", flags.joined(separator: ",")),
            ("client_frame", flow.client.text), ("server_frame", flow.server.text),
            ("unanswered", "\(flow.unanswered)"), ("status", "\(flow.status)"),
            ("client_key", payload.load(flow.cancelKey)), ("relayed_from", seenAs?.description ?? ""),
        ]
        return pairs + (kept?.pairs(&payload) ?? [])
    }

    init?(_ fields: KeyValueFields, _ payload: UpgradeState.Payload) {
        guard let client = FrameReader(fields["client_frame"]),
            let server = FrameReader(fields["server_frame"]),
            let unanswered: Int = fields.number("unanswered"), let status: UInt8 = fields.number("status"),
            let cancelKey = payload.unload(fields["client_key"])
        else { return nil }
        let flags = (fields["flags"] ?? "").split(separator: ",")
        (flow.client, flow.server, flow.unanswered, flow.status) = (client, server, unanswered, status)
        (flow.isBatchOpen, flow.hasAnswerBegun) = (flags.contains("batch"), flags.contains("answer"))
        (flow.isMiscounted, flow.cancelKey) = (flags.contains("miscounted") || unanswered < 0, cancelKey)
        flow.commits = CommitAcknowledgementDetector(hasWork: true)
        seenAs = fields["relayed_from"].flatMap { SocketAddress($0) }
        guard fields["startup"] != nil else { return }
        guard let kept = KeptSessionRecord(fields, flags: flags, flow: flow, payload) else { return nil }
        self.kept = kept
    }
}

extension UpgradeState {
    /// Hands the sessions' TLS connections to a forked relay process, because OpenSSL's state cannot survive
    /// an exec. Each session gets a plain-text socket to the relay in place of each TLS connection.
    ///
    /// - Throws: An error if the sockets or the process cannot be created. The sessions are then unchanged.
    mutating func leaveTLSToRelay() throws(SystemError) {
        var (legs, own, next): ([tls_relayed], [Int32], _) = ([], [], sessions)
        var isLeft = false
        defer {
            for leg in legs {
                close(leg.plain)
                leg.unsent?.deallocate()
            }
            for fd in isLeft ? legs.map(\.socket) : own { close(fd) }
        }
        func relay(_ tls: ProxyTLSConnection, _ fd: inout Int32, _ pipe: inout RelayBuffer)
            throws(SystemError)
        {
            let (ours, theirs) = try Sockets.pair()
            let unsent = pipe.pending.dropFirst(pipe.written)
            let copy = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: unsent.count)
            _ = copy.initialize(from: unsent)
            legs.append(
                tls_relayed(
                    leg: tls.handle, socket: fd, plain: theirs, unsent: copy.baseAddress,
                    unsent_bytes: copy.count))
            own.append(ours)
            (fd, pipe.pending, pipe.written) = (ours, [], 0)
        }
        for index in next.indices {
            var record = next[index].record
            guard var followed = record.followed, var server = record.server else { continue }
            if let tls = followed.clientTLS.take() { try relay(tls, &record.client, &server.toClient) }
            if let tls = followed.serverTLS.take() { try relay(tls, &server.fd, &server.toServer) }
            (record.followed, record.server) = (followed, server)
            next[index].record = record
        }
        let code = legs.isEmpty ? 0 : tls_leave_to_relay(legs, legs.count)
        guard code == 0 else { throw SystemError(call: "fork", code: code) }
        (sessions, isLeft) = (next, true)
    }
}
