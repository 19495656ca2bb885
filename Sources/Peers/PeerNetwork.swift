public import Platform

/// The callbacks through which `PeerNetwork` reports to the agent. They are called on the event loop's
/// thread, and may themselves call `send`, `answer` or `setPeers`.
public protocol PeerNetworkDelegate: AnyObject {
    func received(_ frame: [UInt8], from peer: PeerIdentity, via: FrameRoute)
    /// Called when a link (a TLS connection to or from a peer) has opened. Two addresses can lead to the same
    /// peer process. For outgoing links to one process, `connected` is called only for the first link, and
    /// `disconnected` only for the last.
    func connected(_ peer: PeerIdentity, via: FrameRoute)
    func disconnected(_ peer: PeerIdentity, via: FrameRoute)
    /// Called when either side has refused a link. `address` is the address that the peer connected from, or
    /// that was dialled.
    ///
    /// - Parameter heldBack: Nil if this refusal should not be logged, because of the rate limit on refusals.
    ///   Otherwise, the number of refusals that were suppressed since the last logged one.
    func refused(_ reason: RefusalReason, address: String, heldBack: UInt64?)
    /// Called when another running agent has the same node name and state directory ID (`instance`) as this
    /// agent, which means that one of the two machines is a copy. The link is refused. `host` is the address
    /// that the other agent connected from, or that was dialled.
    func metNamesake(nonce: UInt64, advertised: Endpoint?, host: String, via: FrameRoute)
}

/// Maintains the authenticated, encrypted connections, called links, between this agent and all other agents
/// (peers: The links).
///
/// Each agent opens one outgoing link to each peer, on which it sends its requests and receives their
/// answers. Requests from a peer arrive on the link that the peer opened. All methods MUST be called on the
/// event loop's thread, and none of them blocks.
public final class PeerNetwork {
    public weak var delegate: (any PeerNetworkDelegate)?
    /// Returns whether the certificate key with this fingerprint has been revoked for the named node. It is
    /// called during each handshake and for each received message.
    public var revokes: (_ name: String, _ keyFingerprint: String) -> Bool = { _, _ in false }
    /// The names of the peers that get more frequent connection attempts while they are disconnected.
    public var urgentPeers: [String] = []
    public let limits: PeerLimits

    let loop: EventLoop
    let local: LocalIdentity
    private(set) var tls: TLSContext
    /// The TLS context for connecting with the previous cluster secret during a rotation. It is nil if no
    /// previous secret is valid.
    private(set) var formerTLS: TLSContext?
    private var proof: PeerAuthentication
    /// The current, previous and retired cluster secrets. The value is nil until `use` is called.
    private(set) var ring: SecretRing?
    /// The outgoing links that were replaced during a secret rotation. They stay open briefly to receive
    /// outstanding answers.
    var replaced: [PeerLink] = []
    /// The timers that close links with an outdated cluster secret, keyed by link.
    var expiries: [ObjectIdentifier: TimerID] = [:]
    let resolver: Resolver
    let listenOn: Endpoint
    /// The read buffer that all links share. Sharing is safe because each link copies the bytes out before
    /// the next read.
    let readBuffer = UnsafeMutableRawBufferPointer.allocate(
        byteCount: PeerLink.readBufferBytes, alignment: 16)
    var random = SystemRandomNumberGenerator()
    var isClosed = false

    var listeners: [Int32] = []
    /// The incoming links that have not completed the handshake, oldest first.
    var pendingIncomingLinks: [UnauthenticatedConnection] = []
    /// The incoming links that have completed the handshake.
    var incomingLinks: [ConnectionID: PeerLink] = [:]
    var lastConnection: UInt64 = 0
    var accepts = RateLimit()
    /// The rate limit for incoming handshakes from the addresses of known peers. `greetings` is the rate
    /// limit for all other addresses.
    var greetingsOfPeers = RateLimit()
    var greetings = RateLimit()

    /// The state of the outgoing link to each endpoint that was passed to `setPeers`. A host name that stands
    /// for several peers has one dialer for each of its addresses.
    var dialers: [Endpoint: Dialer] = [:]
    var groups: [Endpoint: PeerDNSGroup] = [:]
    var refusals: RefusalLogLimiter
    /// The number of calls of `setPeers` so far. It lets a call detect that a nested call from the delegate
    /// has superseded it.
    private var generation: UInt64 = 0
    /// The connect and handshake timers of links that are not open yet, keyed by link.
    var deadlines: [ObjectIdentifier: TimerID] = [:]

    /// Creates the network. It does not listen until `start` is called.
    ///
    /// - Parameters:
    ///   - listen: The address to listen on. The host is a numeric address, or `*` for all addresses of the
    ///     machine. Port 0 lets the kernel choose a port.
    ///   - resolver: The DNS resolver, which `close` stops.
    /// - Throws: `CertificateError` if peers would not accept the certificate, or `TLSError` if OpenSSL
    ///   cannot be initialized.
    public init(
        loop: EventLoop, identity: LocalIdentity, proof: PeerAuthentication, listen: Endpoint,
        resolver: Resolver, limits: PeerLimits = PeerLimits()
    ) throws {
        self.loop = loop
        self.limits = limits
        local = identity
        tls = try TLSContext(proof: proof)
        self.proof = proof
        self.resolver = resolver
        listenOn = listen
        refusals = RefusalLogLimiter(interval: limits.refusalLog)
    }

    deinit { readBuffer.deallocate() }

    /// Switches to new credentials for all future links. Open links stay open, unless the certificate's key
    /// or the trusted certificate authorities have changed. In that case all links are closed, so that both
    /// sides authenticate again.
    public func renew(_ proof: PeerAuthentication) throws {
        let former = self.proof.certificate
        try prove(by: proof, ring)
        guard let now = proof.certificate else { return }
        if let former, !now.hasOtherAuthorities(than: former), now.keyFingerprint == former.keyFingerprint {
            return
        }
        for link in links { link.end(.dropped) }
    }

    /// Switches to the cluster secrets in `next`, which take precedence over the secret in `proof`. Links
    /// that use a secret that is no longer valid are replaced or closed (peers: Rotation of the secret).
    public func use(_ next: SecretRing) throws {
        guard !isClosed, next != ring else { return }
        let isOtherSecret = next.current != ring?.current || next.former != ring?.former
        if isOtherSecret || next.retired != ring?.retired { try prove(by: proof, next) }
        ring = next
        for link in links { review(link) }
        for dialer in dialers.values {
            replaceIfOutdated(dialer)
            if isOtherSecret, dialer.link == nil { dialSoon(dialer) }
        }
    }

    private func prove(by proof: PeerAuthentication, _ ring: SecretRing?) throws {
        var used = proof
        if let ring {
            used.secret = ring.current
            // Stop using certificates that are derived from a replaced secret. Anyone who has the old secret
            // could derive the same certificate authority, and forge a certificate.
            if case .secret(let origin)? = proof.certificate?.source, origin != ring.current {
                used.certificate = nil
            }
        }
        let former = try ring?.former.map { try TLSContext(proof: PeerAuthentication(secret: $0)) }
        tls = try TLSContext(proof: used, former: ring?.former, retired: ring?.retired ?? [])
        (formerTLS, self.proof) = (former, proof)
    }

    /// All links, except incoming links that have not completed the handshake.
    var links: [PeerLink] {
        dialers.values.flatMap { [$0.successor, $0.link].compactMap { $0 } } + incomingLinks.values + replaced
    }

    /// Sets the complete list of peers to stay connected to. Outgoing links to any other peers are closed.
    /// Calling this method again with the same list has no effect.
    public func setPeers(_ targets: [PeerTarget]) {
        guard !isClosed else { return }
        generation += 1
        let mine = generation
        setGroups(targets.filter(\.isGroup).map(\.endpoint))
        var wanted: [Endpoint: String?] = [:]
        for group in groups.values {
            for endpoint in group.members { wanted[endpoint] = .some(nil) }
        }
        for target in targets where !target.isGroup {
            // If an endpoint is listed both with and without a node name, keep the name, regardless of the
            // order of the entries.
            if let name = target.name { wanted[target.endpoint] = name }
            if wanted[target.endpoint] == nil { wanted[target.endpoint] = .some(nil) }
        }
        setDialers(wanted) { generation == mine }
    }

    /// Sends a request to one peer, on this agent's outgoing link to that peer.
    @discardableResult
    public func send(_ frame: [UInt8], to key: PeerSelector, coalescing: CoalescingKey? = nil) -> SendOutcome
    {
        guard let link = outgoingLink(key) else { return .noLink }
        return link.send(frame, coalescing)
    }

    /// Sends a request to every peer to which an outgoing link is open.
    public func sendToAll(_ frame: [UInt8], coalescing: CoalescingKey? = nil) {
        for dialer in dialers.values { _ = dialer.link?.send(frame, coalescing) }
    }

    /// Sends the answer to a request, on the incoming link on which the request arrived.
    @discardableResult
    public func answer(
        _ frame: [UInt8], on connection: ConnectionID, coalescing: CoalescingKey? = nil
    ) -> SendOutcome {
        guard let link = incomingLinks[connection] else { return .noLink }
        return link.send(frame, coalescing)
    }

    /// The peers to which an outgoing link is open, sorted by name.
    public var reachable: [PeerIdentity] {
        dialers.values.compactMap { $0.link?.peer }.sorted { $0.name < $1.name }
    }

    /// Returns the endpoint of each open outgoing link to an agent with the same node name and state
    /// directory ID (`instance`) as `peer`. Each endpoint comes with the agent's nonce, a random number that
    /// identifies its process.
    public func links(toInstanceOf peer: PeerIdentity) -> [(endpoint: Endpoint, nonce: UInt64)] {
        dialers.values.compactMap { dialer in
            guard let found = dialer.link?.peer, found.instance == peer.instance, found.name == peer.name
            else {
                return nil
            }
            return (dialer.endpoint, found.nonce)
        }
    }

    /// Returns the IP address from which an incoming link was opened, or nil if the link is not open.
    public func host(of connection: ConnectionID) -> String? { incomingLinks[connection]?.remoteHost }

    /// The peers that have an open incoming link to this agent, sorted by name.
    public var incomingPeers: [PeerIdentity] {
        incomingLinks.values.compactMap(\.peer).sorted { $0.name < $1.name }
    }

    /// Closes all links without notifying the delegate, and stops listening. The network cannot be started
    /// again.
    public func close() {
        guard !isClosed else { return }
        isClosed = true
        delegate = nil
        stopListening()
        for link in links + pendingIncomingLinks.map(\.link) { link.end(.dropped) }
        for dialer in dialers.values { cancelTimer(of: dialer) }
        for group in groups.values { cancelTimer(of: group) }
        dialers = [:]
        groups = [:]
        resolver.stop()
    }

    private func outgoingLink(_ key: PeerSelector) -> PeerLink? {
        switch key {
        case .endpoint(let endpoint): return dialers[endpoint]?.link
        case .name(let name):
            let links = dialers.values.filter { $0.link?.peer?.name == name }
            // Prefer the link to the address that is recorded for this name. A different agent with the same
            // name may have answered at a seed address, where any name is accepted.
            return (links.first { $0.expected == name } ?? links.first)?.link
        }
    }
}

/// The error that is thrown if the agent cannot listen on its peer port. An operator can fix the cause.
public struct PeerListenError: Error, Equatable, Sendable, CustomStringConvertible {
    public let endpoint: Endpoint
    public let reason: String
    public let isInUse: Bool

    public var description: String {
        guard isInUse else { return "cannot listen for peers on \(endpoint): \(reason)" }
        return "peer port \(endpoint.port) on \(endpoint.host) is in use; "
            + "is another agent running? If not, set peer_port to a free port"
    }
}
