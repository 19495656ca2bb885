internal import Platform

/// The path that a session's connection takes from this proxy to its server.
enum ServerConnectionPath: Equatable {
    /// The proxy connects to the server from this machine's own address.
    case direct
    /// The proxy connects to the local Postgres from an *alias*, a loopback address that stands for the
    /// client's network in `pg_hba.conf`.
    case alias
    /// The proxy connects to the proxy on the server's machine, and only relays bytes. The other proxy does
    /// the work for cancel requests.
    case hop
}

/// The state of the handshake in which this proxy passes a client to the proxy on the server's machine. It
/// exists until that proxy has accepted the client.
struct ForwardingHandshake {
    let header: ForwardedClientHeader
    var challenge: [UInt8] = []
    /// The number of the client's bytes that were sent together with the header; nil until the header is
    /// sent.
    var sent: Int?
}

/// The steps by which a session reaches its server when the `pg_hba.conf` rules depend on the client's
/// address. These steps never connect to Postgres from this machine's own address, because Postgres would
/// then apply the rules for a cluster member to the client.
extension Session {
    func connect(keepingAddressBy route: ProxyRoute) {
        guard let settings = worker.hopSettings, let member = route.member else {
            return connectFailed(
                "this proxy has not yet received from its agent the key that proxies use to "
                    + "authenticate each other")
        }
        if member == settings.node { return connectFromAlias(to: route.target.address) }
        guard let proxy = route.proxy else {
            return connectFailed(
                "the proxy of \(member) is turned off, but is needed to pass the client's IP address on "
                    + "to Postgres for pg_hba.conf. An administrator must turn that proxy on")
        }
        guard let peer else { return end() }
        if isReplicationRole { return refuse(.replication) }
        let header = ForwardedClientHeader(
            client: peer, node: settings.node, member: member, epoch: route.target.epoch,
            purpose: worker.purpose)
        (leg, introduction) = (.hop, ForwardingHandshake(header: header))
        connect(to: proxy)
    }

    var mustKeepAddress: Bool {
        guard case .route(let route) = worker.directive, route.keepsAddresses else { return false }
        return !packet.isCancel && !isPooled
    }

    /// Drops the connection to the server and connects again. That is needed, for example, when the route has
    /// changed while the connection was being made, which can take seconds if a packet is lost.
    func reconnectToServer() {
        closeServer()
        stage = .waiting
        tryConnect(asProbe: true)
    }

    /// Connects to the local Postgres from the loopback address that stands for the client's network.
    ///
    /// - Parameter address: the address under which routes name the local Postgres. It is recorded as the
    ///   session's server address, by which cancel requests find the session.
    func connectFromAlias(to address: SocketAddress) {
        guard let peer else { return end() }
        guard let entry = worker.hopSettings?.entry else {
            return connectFailed("the proxy of the target member knows of no Postgres on its own node")
        }
        (leg, serverAddress) = (.alias, address)
        do {
            let alias = try worker.classes.alias(of: peer, through: arrival?.node)
            try awaitConnection(try Sockets.connect(to: entry, from: .ipv4(alias, port: 0)))
        } catch {
            if let error = error as? SystemError { worker.counters.noteFailure(error) }
            connectFailed("\(error)")
        }
    }

    /// Starts the handshake with the proxy on the server's machine, once the TCP connection is established.
    /// The connect timeout keeps running until that proxy accepts or declines the client.
    func askForHop() {
        guard send(ForwardingRequest.bytes(for: worker.purpose)) else {
            return hopFailed("closed the connection")
        }
        stage = .introducing
        wantServer(.read)
    }

    func readIntroduction() {
        guard let server, let introduction else { return }
        // Read only the bytes of the handshake. Anything after the other proxy's one-byte decision comes from
        // Postgres, and must stay in the socket.
        let count =
            introduction.sent == nil ? 1 + ForwardingRequest.nonceLength - introduction.challenge.count : 1
        let room = UnsafeMutableRawBufferPointer(rebasing: worker.buffer[..<count])
        switch try? Sockets.read(server.fd, into: room) {
        case .wouldBlock: return
        case .closed, nil: hopFailed("closed the connection")
        case .bytes(let count):
            guard let sent = introduction.sent else { return handleChallenge(Array(room[..<count])) }
            guard room[0] == ForwardingRequest.accepted else {
                let reason = String(decoding: Sockets.take(from: server.fd) ?? [], as: UTF8.self)
                return hopFailed("refused the connection: \(ProxyControlMessage.shortened(reason))")
            }
            self.introduction = nil
            worker.connectSucceeded()
            serverConnected(having: sent)
        }
    }

    private func handleChallenge(_ bytes: [UInt8]) {
        introduction?.challenge += bytes
        guard let introduction, introduction.challenge.first == ForwardingRequest.challenge else {
            return hopFailed(
                "did not answer as a proxy that accepts forwarded clients. Possible cause: "
                    + "another program listens on that port")
        }
        let nonce = Array(introduction.challenge.dropFirst())
        guard nonce.count == ForwardingRequest.nonceLength else { return }
        guard let header = introduction.header.bytes(nonce: nonce, keys: worker.hopSettings?.keys ?? [])
        else {
            return connectFailed(
                "this proxy can't authenticate to the proxy of \(introduction.header.member), because "
                    + "the local library \(HMACSHA256.library) failed to sign the request")
        }
        // Send only the client's first packet. That packet alone changes nothing on a server, so it can still
        // be resent to another server later.
        let packet = received.prefix(min(packetLength, StartupPacket.limit))
        guard send(header + packet) else { return hopFailed("closed the connection") }
        self.introduction?.sent = packet.count
    }

    private func send(_ bytes: [UInt8]) -> Bool {
        server.map { (try? Sockets.write($0.fd, bytes)) == .bytes(bytes.count) } ?? false
    }

    private func hopFailed(_ what: String) {
        let place = serverAddress.map { " at \($0)" } ?? ""
        connectFailed("the proxy of \(introduction?.header.member ?? "the server")\(place) \(what)")
    }
}
