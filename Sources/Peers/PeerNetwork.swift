public import Platform

/// What the network of links tells the agent, on the loop's thread. Any call may send, answer or set peers.
public protocol PeerNetworkDelegate: AnyObject {
    func received(_ frame: [UInt8], from peer: PeerIdentity, via: Via)
    /// A link is open. Of our own links to one process (two addresses may lead to it) only the first is
    /// told, and `disconnected` only for the last.
    func connected(_ peer: PeerIdentity, via: Via)
    func disconnected(_ peer: PeerIdentity, via: Via)
    /// `address` is where the refused one is, or was dialled.
    ///
    /// - Parameter heldBack: nil when people have been told of one like it a moment ago; else how many were
    ///   not told since the last that was.
    func refused(_ reason: RefusalReason, address: String, heldBack: UInt64?)
    /// Another running agent has this one's name and instance, so one of the two machines is a copy. The
    /// link is refused. `host` is where that agent connected from, or was dialled.
    func metNamesake(nonce: UInt64, advertised: Endpoint?, host: String, via: Via)
}

/// The authenticated, encrypted links of this agent to all others (peers: The links).
///
/// Each agent opens one link to each peer; its requests go out on that one and their answers come back on
/// it. The peers' requests come in on the links that they opened. Everything here MUST be called on the
/// loop's thread, and nothing here waits.
public final class PeerNetwork {
    public weak var delegate: (any PeerNetworkDelegate)?
    /// Whether a key no longer proves a name; asked at each hello and each frame.
    public var revokes: (_ name: String, _ keyFingerprint: String) -> Bool = { _, _ in false }
    /// The names of the peers that are dialled more often while they have no link.
    public var urgentPeers: [String] = []
    public let limits: PeerLimits

    let loop: EventLoop
    let local: LocalIdentity
    private(set) var tls: TLSContext
    /// For dialling with the former secret; nil while that is valid for nobody.
    private(set) var formerTLS: TLSContext?
    private var proof: Proof
    /// Nil until `use` is called.
    private(set) var ring: SecretRing?
    /// Outgoing links that have a successor, and only wait for the answers that are on their way.
    var replaced: [Link] = []
    /// When the links end whose secret is no longer valid for their peer.
    var expiries: [ObjectIdentifier: TimerID] = [:]
    let resolver: Resolver
    let listenOn: Endpoint
    /// One for all links: a read is taken apart before the next one.
    let readBuffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Link.readBufferBytes, alignment: 16)
    var random = SystemRandomNumberGenerator()
    var isClosed = false

    var listeners: [Int32] = []
    var strangers: [Stranger] = []
    var guests: [ConnectionID: Link] = [:]
    var lastConnection: UInt64 = 0
    var accepts = RateLimit()
    /// Handshakes begun with strangers: at addresses of peers, and at all others.
    var greetingsOfPeers = RateLimit()
    var greetings = RateLimit()

    /// By what was asked for; a group's addresses have dialers of their own.
    var dialers: [Endpoint: Dialer] = [:]
    var groups: [Endpoint: Group] = [:]
    var refusals: RefusalLog
    /// Counts the calls of `setPeers`.
    private var generation: UInt64 = 0
    /// Time limits of links that are not open yet.
    var deadlines: [ObjectIdentifier: TimerID] = [:]

    /// - Parameters:
    ///   - listen: host `*` for every address of the machine, or a numeric address; port 0 for any.
    ///   - resolver: ended with the network.
    /// - Throws: `CertificateError` when peers would not accept the certificate; `TLSError` when OpenSSL
    ///   cannot be set up.
    public init(
        loop: EventLoop, identity: LocalIdentity, proof: Proof, listen: Endpoint,
        resolver: Resolver, limits: PeerLimits = PeerLimits()
    ) throws {
        self.loop = loop
        self.limits = limits
        local = identity
        tls = try TLSContext(proof: proof)
        self.proof = proof
        self.resolver = resolver
        listenOn = listen
        refusals = RefusalLog(interval: limits.refusalLog)
    }

    deinit { readBuffer.deallocate() }

    /// From now on links are begun with another proof. Those that are open go on, unless other authorities
    /// or another key count now: then both ends have to prove themselves again.
    public func renew(_ proof: Proof) throws {
        let former = self.proof.certificate
        try prove(by: proof, ring)
        guard let now = proof.certificate else { return }
        if let former, !now.hasOtherAuthorities(than: former), now.keyFingerprint == former.keyFingerprint {
            return
        }
        for link in links { link.end(.dropped) }
    }

    /// From now on the ring's secrets take the place of the proof's (peers: Rotation of the secret).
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

    private func prove(by proof: Proof, _ ring: SecretRing?) throws {
        var used = proof
        if let ring {
            used.secret = ring.current
            // Whoever has a replaced secret could issue a certificate of the authority that follows from it.
            if case .secret(let origin)? = proof.certificate?.source, origin != ring.current {
                used.certificate = nil
            }
        }
        let former = try ring?.former.map { try TLSContext(proof: Proof(secret: $0)) }
        tls = try TLSContext(proof: used, former: ring?.former, retired: ring?.retired ?? [])
        (formerTLS, self.proof) = (former, proof)
    }

    /// All links but those of strangers.
    var links: [Link] {
        dialers.values.flatMap { [$0.successor, $0.link].compactMap { $0 } } + guests.values + replaced
    }

    /// Says which peers to keep links to, all of them at once; others are dropped. Calling it again with
    /// the same peers does nothing.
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
            // A name says more than none, wherever it comes from.
            if let name = target.name { wanted[target.endpoint] = name }
            if wanted[target.endpoint] == nil { wanted[target.endpoint] = .some(nil) }
        }
        setDialers(wanted) { generation == mine }
    }

    /// Sends a request to one peer on the link that this agent opened to it.
    @discardableResult
    public func send(_ frame: [UInt8], to key: PeerKey, coalescing: CoalescingKey? = nil) -> SendOutcome {
        guard let link = outgoingLink(key) else { return .noLink }
        return link.send(frame, coalescing)
    }

    /// Sends a request to every peer that an own link is open to.
    public func sendToAll(_ frame: [UInt8], coalescing: CoalescingKey? = nil) {
        for dialer in dialers.values { _ = dialer.link?.send(frame, coalescing) }
    }

    /// Answers a request on the link that it came on.
    @discardableResult
    public func answer(
        _ frame: [UInt8], on connection: ConnectionID, coalescing: CoalescingKey? = nil
    ) -> SendOutcome {
        guard let link = guests[connection] else { return .noLink }
        return link.send(frame, coalescing)
    }

    /// The peers that an own link is open to, by name.
    public var reachable: [PeerIdentity] {
        dialers.values.compactMap { $0.link?.peer }.sorted { $0.name < $1.name }
    }

    /// The own links that are open to agents with this peer's name and instance, and the nonce of each agent.
    public func links(toInstanceOf peer: PeerIdentity) -> [(endpoint: Endpoint, nonce: UInt64)] {
        dialers.values.compactMap { dialer in
            guard let found = dialer.link?.peer, found.instance == peer.instance, found.name == peer.name
            else {
                return nil
            }
            return (dialer.endpoint, found.nonce)
        }
    }

    /// The host from which a peer has opened this link.
    public func host(of connection: ConnectionID) -> String? { guests[connection]?.remoteHost }

    /// The peers that have a link of theirs open to here, by name.
    public var visitors: [PeerIdentity] {
        guests.values.compactMap(\.peer).sorted { $0.name < $1.name }
    }

    /// Ends all links without telling the delegate, and stops to listen. The network cannot be started again.
    public func close() {
        guard !isClosed else { return }
        isClosed = true
        delegate = nil
        stopListening()
        for link in links + strangers.map(\.link) { link.end(.dropped) }
        for dialer in dialers.values { cancelTimer(of: dialer) }
        for group in groups.values { cancelTimer(of: group) }
        dialers = [:]
        groups = [:]
        resolver.stop()
    }

    private func outgoingLink(_ key: PeerKey) -> Link? {
        switch key {
        case .endpoint(let endpoint): return dialers[endpoint]?.link
        case .name(let name):
            let links = dialers.values.filter { $0.link?.peer?.name == name }
            // Somebody else may bear the name at a seed's address; the one at the address on record comes
            // first.
            return (links.first { $0.expected == name } ?? links.first)?.link
        }
    }
}

/// The peer port cannot be listened on; an operator can repair it.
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
