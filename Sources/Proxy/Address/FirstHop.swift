internal import Platform

/// How a session's connection leads to its server.
enum Leg: Equatable {
    /// From this machine's own address.
    case direct
    /// To the local Postgres, from the alias of the client's class.
    case alias
    /// To the proxy beside the server, which does all that cancels need. This proxy only relays.
    case hop
}

/// The first proxy's talk with the last one, until that has accepted the client.
struct Introduction {
    let header: HopHeader
    var challenge: [UInt8] = []
    /// How many of the client's bytes went out with the header; nil before that.
    var sent: Int?
}

/// How a session reaches its server while Postgres must know the client's address. No way here leads to
/// Postgres from this machine's own address.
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
        let header = HopHeader(
            client: peer, node: settings.node, member: member, epoch: route.target.epoch,
            purpose: worker.purpose)
        (leg, introduction) = (.hop, Introduction(header: header))
        connect(to: proxy)
    }

    var mustKeepAddress: Bool {
        guard case .route(let route) = worker.directive, route.keepsAddresses else { return false }
        return !packet.isCancel && !isPooled
    }

    /// The path has changed while the connection was being made, which takes seconds when a packet is lost.
    func connectAnew() {
        closeServer()
        stage = .waiting
        tryConnect(asProbe: true)
    }

    /// - Parameter address: the local Postgres as routes name it, by which cancels find the session.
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
            connectFailed("\(error)")
        }
    }

    /// The connection to the last proxy is made. The timer of the connection runs on until the verdict.
    func askForHop() {
        guard send(HopRequest.bytes(for: worker.purpose)) else { return hopFailed("closed the connection") }
        stage = .introducing
        wantServer(.read)
    }

    func readIntroduction() {
        guard let server, let introduction else { return }
        // What follows the verdict is the server's, and stays in the socket.
        let count = introduction.sent == nil ? 1 + HopRequest.nonceLength - introduction.challenge.count : 1
        let room = UnsafeMutableRawBufferPointer(rebasing: worker.buffer[..<count])
        switch try? Sockets.read(server.fd, into: room) {
        case .wouldBlock: return
        case .closed, nil: hopFailed("closed the connection")
        case .bytes(let count):
            guard let sent = introduction.sent else { return takeChallenge(Array(room[..<count])) }
            guard room[0] == HopRequest.accepted else {
                let reason = String(decoding: Sockets.take(from: server.fd) ?? [], as: UTF8.self)
                return hopFailed("refused the connection: \(Message.shortened(reason))")
            }
            self.introduction = nil
            worker.connectSucceeded()
            serverConnected(having: sent)
        }
    }

    private func takeChallenge(_ bytes: [UInt8]) {
        introduction?.challenge += bytes
        guard let introduction, introduction.challenge.first == HopRequest.challenge else {
            return hopFailed(
                "did not answer as a proxy that accepts forwarded clients. Possible cause: "
                    + "another program listens on that port")
        }
        let nonce = Array(introduction.challenge.dropFirst())
        guard nonce.count == HopRequest.nonceLength else { return }
        guard let header = introduction.header.bytes(nonce: nonce, keys: worker.hopSettings?.keys ?? [])
        else {
            return connectFailed(
                "this proxy can't authenticate to the proxy of \(introduction.header.member), because "
                    + "the local library \(MessageCode.library) failed to sign the request")
        }
        // The first packet alone starts nothing, so it may go to another server later.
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
