internal import Platform

/// The saved state of one client session. Another worker thread, or the proxy's new binary after an upgrade,
/// resumes the session from this record.
struct SessionRecord: Equatable, Sendable {
    /// The session's server connection, together with the buffered bytes that have not yet been delivered in
    /// either direction.
    struct Server: Equatable, Sendable {
        var fd: Int32
        var target: ProxyTarget
        /// The address to which the socket is connected. It may belong to a connection pooler or another
        /// proxy instead of Postgres.
        var serverAddress: SocketAddress
        var toServer = RelayBuffer()
        var toClient = RelayBuffer()
        var cancelHold: PostCancelReplyHold?
    }

    var client: Int32
    /// The client's address.
    var peer: SocketAddress?
    var arrival: ForwardedClientOrigin?
    /// The bytes that the client has sent and that have not been answered yet. They are saved only for a
    /// session without a server.
    var received: [UInt8] = []
    var holdUntil: Deadline?
    var server: Server?
    var followed: FollowedSessionRecord?

    init(client: Int32) { self.client = client }

    // MARK: As text

    func text(_ payload: inout UpgradeState.Payload) -> String {
        var pairs = [("client", "\(client)")]
        if let peer { pairs.append(("peer", peer.word)) }
        if let arrival {
            pairs += [("through", arrival.node), ("for_epoch", "\(arrival.epoch)")]
            if arrival.owesVerdict { pairs.append(("owes_verdict", "1")) }
        }
        if let holdUntil { pairs.append(("hold_until", "\(holdUntil.nanoseconds)")) }
        if !received.isEmpty { pairs.append(("received", payload.load(received))) }
        if let server {
            pairs += [
                ("server", "\(server.fd)"), ("epoch", "\(server.target.epoch)"),
                ("target", "\(server.target.address)"), ("place", "\(server.serverAddress)"),
            ]
            pairs += Self.pairs(of: server.toServer, "to_server", &payload)
            pairs += Self.pairs(of: server.toClient, "to_client", &payload)
            if let cancelHold = server.cancelHold {
                pairs += [
                    ("suspect_under", "\(cancelHold.epoch)"), ("cancels", "\(cancelHold.underWay)"),
                    ("believed_from", "\(cancelHold.cancelExpiresAt.nanoseconds)"),
                ]
            }
        }
        pairs += followed?.pairs(&payload) ?? []
        return pairs.map { "\($0)=\($1)" }.joined(separator: " ")
    }

    init?(_ text: String, _ payload: UpgradeState.Payload) {
        let fields = KeyValueFields(text)
        guard let client: Int32 = fields.number("client"), let received = payload.unload(fields["received"])
        else { return nil }
        (self.client, self.received, holdUntil) = (client, received, fields.instant("hold_until"))
        peer = fields["peer"].flatMap(SocketAddress.init(word:))
        if let node = fields["through"] {
            guard let epoch: UInt64 = fields.number("for_epoch"), peer != nil else { return nil }
            arrival = ForwardedClientOrigin(
                node: node, epoch: epoch, owesVerdict: fields["owes_verdict"] != nil)
        }
        guard let fd: Int32 = fields.number("server") else { return }
        guard let epoch: UInt64 = fields.number("epoch"),
            let target = fields["target"].flatMap({ SocketAddress($0) }),
            let serverAddress = fields["place"].flatMap({ SocketAddress($0) }),
            let toServer = Self.pipe(fields, "to_server", payload),
            let toClient = Self.pipe(fields, "to_client", payload)
        else { return nil }
        var server = Server(
            fd: fd, target: ProxyTarget(epoch: epoch, address: target), serverAddress: serverAddress)
        (server.toServer, server.toClient) = (toServer, toClient)
        if let epoch: UInt64 = fields.number("suspect_under") {
            server.cancelHold = PostCancelReplyHold(
                epoch: epoch, underWay: fields.number("cancels") ?? 1,
                cancelExpiresAt: fields.instant("believed_from") ?? .never, lastBatch: nil)
        }
        self.server = server
        guard fields["client_frame"] != nil else { return }
        guard let followed = FollowedSessionRecord(fields, payload) else { return nil }
        self.followed = followed
    }

    private static func pairs(
        of pipe: RelayBuffer, _ name: String, _ payload: inout UpgradeState.Payload
    ) -> [(String, String)] {
        var pairs: [(String, String)] = []
        if pipe.isBlocked { pairs.append((name, payload.load(pipe.pending.dropFirst(pipe.written)))) }
        if pipe.isEnding { pairs.append(("\(name)_ends", pipe.hasEnded ? "2" : "1")) }
        if pipe.isBetweenCommands { pairs.append(("\(name)_ready", "1")) }
        return pairs
    }

    private static func pipe(_ fields: KeyValueFields, _ name: String, _ payload: UpgradeState.Payload)
        -> RelayBuffer?
    {
        guard let pending = payload.unload(fields[name]) else { return nil }
        let ends = fields.number("\(name)_ends") ?? 0
        var pipe = RelayBuffer(isBetweenCommands: fields["\(name)_ready"] != nil)
        pipe.pending = pending
        (pipe.isEnding, pipe.hasEnded) = (ends > 0, ends > 1)
        return pipe
    }
}

extension Session {
    /// Whether the session can be saved as a `SessionRecord` now. The states that a record cannot describe
    /// last only a few seconds.
    var canBePacked: Bool {
        if let followed {
            let flow = followed.flow
            // A record can store neither a partly received notice, nor the fact that Postgres has warned of a
            // cancelled wait for replication.
            guard followed.isRelaying, followed.hasPassedAll, followed.withheld == nil,
                followed.rebinding == nil, flow.server.unfinished != "N", !flow.commits.hasCancelledWait
            else { return false }
        }
        if let kept, !kept.flow.isLoggedIn || kept.transcript.isCollecting || kept.cancelledBatch != nil {
            return false
        }
        // A session that is still setting up TLS would restart from its record, so the client's request for
        // TLS would be answered twice.
        if passesTLS || isDirectTLS || clientTLS != nil, stage != .relaying { return false }
        return switch stage {
        case .startup, .waiting, .introducing, .negotiating, .handshaking: true
        case .connecting: !packet.isCancel
        case .relaying, .greeting:
            gate == nil && holds.isEmpty && !toServer.isHeld && !toClient.isHeld && serverAddress != nil
        case .challenged, .decrypting, .cancelling, .signalling, .detached, .refusing, .leaving: false
        }
    }

    /// Saves the session as a record, and detaches it from this worker without closing its established
    /// connections. If the session is not yet relaying, its server connection is dropped, and it later
    /// restarts from the bytes that the client has sent.
    func pack() -> SessionRecord {
        var record = SessionRecord(client: client.fd)
        (record.holdUntil, record.peer, record.arrival) = (holdUntil, peer, arrival)
        if stage == .relaying || stage == .greeting, let server, let target, let serverAddress {
            record.server = .init(
                fd: server.fd, target: target, serverAddress: serverAddress, toServer: toServer,
                toClient: toClient,
                cancelHold: cancelHold)
            record.followed = followed.map(FollowedSessionRecord.init)
            unfollow()
            wantServer([])
        } else {
            record.received = received
            closeServer()
        }
        wantClient([])
        setTimer(nil)
        release()
        return record
    }

    /// Resumes this session from `record`, which `pack` created.
    func goOn(_ record: SessionRecord) {
        arrival = record.arrival
        guard let packed = record.server else {
            received = record.received
            if let holdUntil = record.holdUntil { resumeHolding(until: holdUntil) }
            start()
            return examine()
        }
        server = WatchedSocket(fd: packed.fd)
        (target, serverAddress, cancelHold) = (packed.target, packed.serverAddress, packed.cancelHold)
        (toServer, toClient) = (packed.toServer, packed.toClient)
        stage = .relaying
        guard let record = record.followed else { return relayServer([]) }
        followed = record.resume(in: self)
        // Flush both directions now. A pending end of stream may have been waiting behind bytes that the TLS
        // relay process has taken over during the upgrade.
        followed?.clientReady(.write)
        followed?.serverReady(.write)
    }
}
