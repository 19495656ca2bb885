import Glibc
import Platform

/// The reason why a link, which is a TLS connection between two agents, was closed.
enum LinkCloseReason: Equatable, CustomStringConvertible {
    /// The peer closed the connection, or the connection failed or timed out.
    case lost(String)
    case refused(RefusalReason)
    /// The agent had connected to itself.
    case oneself
    /// This agent closed the link on purpose, because the link was no longer needed or was replaced, or
    /// because the agent is shutting down.
    case dropped

    var description: String {
        switch self {
        case .lost(let reason): reason
        case .refused(let reason): "\(reason)"
        case .oneself: "the peer's address points to this node itself"
        case .dropped: "this node closed the connection on purpose, as it is no longer needed"
        }
    }
}

/// The callbacks through which a `PeerLink` reports to the `PeerNetwork` that owns it. The owner may close
/// the link during any callback.
protocol LinkOwner: AnyObject {
    /// Decides whether to accept the peer, based on the hello frame in which the peer identifies itself.
    func checkHello(_ hello: HelloFrame, on link: PeerLink) -> HelloVerdict
    func isRevoked(_ peer: PeerIdentity) -> Bool
    /// The refusal reason for a peer that uses an old cluster secret, which a rotation has replaced.
    var refusalOfRetiredSecret: RefusalReason { get }
    func opened(_ link: PeerLink, _ peer: PeerIdentity)
    func received(_ payload: [UInt8], on link: PeerLink, from peer: PeerIdentity)
    /// Called once, just before the link's socket is closed.
    func willClose(_ link: PeerLink)
    /// Called once, after the link's socket is closed. `peer` is nil if the link never completed its
    /// handshake.
    func ended(_ link: PeerLink, wasOpenTo peer: PeerIdentity?, _ end: LinkCloseReason)
    /// Called when the link's `wantsWrite` has changed, so that the owner can update the events that it waits
    /// for.
    func interestChanged(_ link: PeerLink)
}

/// One connection between two agents. A link connects over TCP, performs the TLS handshake, exchanges hello
/// frames that identify both sides, and then carries messages in both directions.
///
/// No method blocks. The owner calls `advance` when the socket is ready, and enforces the timeouts. The link
/// closes its socket itself.
final class PeerLink {
    /// The stage that a link has reached. `securing` is the TLS handshake, and `greeting` is the exchange of
    /// hello frames.
    enum Phase: Equatable {
        case connecting
        case securing
        case greeting
        case open(PeerIdentity)
        case ended
    }

    /// The maximum number of reads in one call of `advance`, so that a busy peer cannot starve the other
    /// links.
    private static let readsPerTurn = 16
    /// The approximate number of bytes of queued frames that are passed to TLS in one write. This is the size
    /// of one TLS record.
    private static let stagedBytes = 16 * 1024
    static let readBufferBytes = 16 * 1024

    let socket: Int32
    let direction: FrameRoute
    /// The peer's address and port, for log messages.
    let remote: String
    /// The cluster secret that this link offers if it is an outgoing link, or nil if only certificates are
    /// used.
    let offeredSecret: ClusterSecret?
    private(set) var phase: Phase
    private(set) var wantsWrite: Bool

    private unowned let owner: any LinkOwner
    private let channel: TLSChannel
    private let local: LocalIdentity
    /// The peer's address without the port.
    private(set) lazy var remoteHost = SocketAddress(remote)?.host ?? remote
    private let limits: PeerLimits
    private var decoder = FrameDecoder(limit: HelloFrame.maxBytes)
    private(set) var queue: SendQueue
    private var staged: [UInt8] = []
    private var stagedStart = 0
    private var isWriteBlocked = false
    private var isReadBlockedByWrite = false

    /// Creates a link that takes ownership of a non-blocking socket, and closes the socket when the link
    /// ends. If memory is exhausted, closes the socket and returns nil.
    init?(
        socket: Int32, direction: FrameRoute, remote: String, isConnected: Bool, tls: TLSContext,
        local: LocalIdentity, limits: PeerLimits, owner: any LinkOwner
    ) {
        let dials = if case .outgoing = direction { true } else { false }
        guard let channel = TLSChannel(context: tls, socket: socket, dials: dials) else {
            close(socket)
            return nil
        }
        self.socket = socket
        self.direction = direction
        self.remote = remote
        offeredSecret = tls.secrets.first
        self.channel = channel
        self.local = local
        self.limits = limits
        self.owner = owner
        phase = isConnected ? .securing : .connecting
        wantsWrite = !isConnected
        queue = SendQueue(maxFrames: limits.queuedFrames, maxBytes: limits.queuedBytes)
    }

    var peer: PeerIdentity? { if case .open(let peer) = phase { peer } else { nil } }
    /// The cluster secret with which both sides authenticated. It is nil before the TLS handshake is
    /// complete, after the link has ended, and if certificates were used.
    var secret: ClusterSecret? { isTalking ? channel.secret : nil }

    /// Queues one message, and sends as much of the queue as the socket accepts without blocking.
    func send(_ payload: [UInt8], _ key: CoalescingKey?) -> SendOutcome {
        guard case .open(let peer) = phase else { return .noLink }
        guard payload.count + 2 <= limits.frameBytes else { return .refused }
        let outcome = queue.push(
            Frame(version: peer.version, kind: .message, payload: payload).encoded, key: key)
        // Do not try to write while the socket's buffer is full. The event loop calls `advance` when there is
        // room again.
        if !isWriteBlocked { flush() }
        refreshInterest()
        return outcome
    }

    /// Makes as much progress as possible without blocking: connects, continues the handshake, writes queued
    /// frames, and reads incoming frames.
    func advance(into buffer: UnsafeMutableRawBufferPointer) {
        if phase == .connecting { finishConnecting() }
        if phase == .securing { secure() }
        if isTalking { flush() }
        if isTalking { read(into: buffer) }
        refreshInterest()
    }

    /// Closes the link, and notifies its owner. If `finalShutdownAction` is given, first sends that refusal
    /// reason to the peer, provided that the write does not block.
    func end(_ end: LinkCloseReason, farewell: RefusalReason? = nil) {
        guard phase != .ended else { return }
        if isTalking {
            // Send the refusal only if no other frame is partly written. Otherwise the peer would read the
            // refusal as the rest of that frame.
            if let farewell, stagedStart == staged.count {
                _ = channel.write(RefusalFrame.frame(farewell).encoded[...])
            }
            channel.sendCloseNotify()
        }
        let wasOpenTo = peer
        phase = .ended
        owner.willClose(self)
        close(socket)
        owner.ended(self, wasOpenTo: wasOpenTo, end)
    }

    // MARK: Connecting and handshake

    private func finishConnecting() {
        if let error = Sockets.connectionError(socket) { return end(.lost(error.reason)) }
        phase = .securing
    }

    private func secure() {
        switch channel.handshake() {
        case .done:
            phase = .greeting
            let hello = Frame(
                version: Frame.greetingVersion, kind: .hello, payload: HelloFrame(local).payload)
            _ = queue.push(hello.encoded, key: nil)
        case .wantsRead: isWriteBlocked = false
        case .wantsWrite: isWriteBlocked = true
        case .closed: end(.lost("the connection was closed during the handshake"))
        case .failed(let failure): fail(failure)
        }
    }

    private func greet(_ frame: Frame) {
        guard frame.kind == .hello else {
            return refuse(.malformed("an unexpected packet (type '\(frame.kind)') before the handshake"))
        }
        guard frame.version == Frame.greetingVersion else {
            let known = Frame.greetingVersion
            return refuse(
                .malformed(
                    "a handshake message of version \(frame.version), but the receiver supports only "
                        + "version \(known)"))
        }
        let hello: HelloFrame
        do {
            hello = try HelloFrame(payload: frame.payload)
        } catch {
            return refuse(.malformed("\(error)"))
        }
        guard channel.proves(hello.nodeName) else { return refuse(.namesAnother(hello.nodeName)) }
        switch owner.checkHello(hello, on: self) {
        case .welcome(var peer):
            peer.keyFingerprint = channel.keyFingerprint
            if owner.isRevoked(peer) { return refuse(.revoked(peer.name)) }
            decoder.limit = limits.frameBytes
            phase = .open(peer)
            owner.opened(self, peer)
        case .oneself: end(.oneself)
        case .refused(let reason): refuse(reason)
        }
    }

    // MARK: Reading

    private var isTalking: Bool {
        switch phase {
        case .greeting, .open: true
        case .connecting, .securing, .ended: false
        }
    }

    private func read(into buffer: UnsafeMutableRawBufferPointer) {
        isReadBlockedByWrite = false
        for _ in 0..<PeerLink.readsPerTurn {
            switch channel.read(into: buffer) {
            case .bytes(let count):
                decoder.append(UnsafeRawBufferPointer(rebasing: buffer[..<count]))
                handleFrames()
                guard isTalking else { return }
            case .stopped(.wantsWrite):
                isReadBlockedByWrite = true
                return
            case .stopped(.closed): return end(.lost("the connection was closed by the other side"))
            case .stopped(.failed(let failure)): return fail(failure)
            case .stopped(.wantsRead), .stopped(.done): return
            }
        }
    }

    private func handleFrames() {
        do {
            while isTalking, let frame = try decoder.next() { handleFrame(frame) }
        } catch {
            refuse(.malformed("\(error)"))
        }
    }

    private func handleFrame(_ frame: Frame) {
        if frame.kind == .refusal {
            return end(.refused(.refusedByPeer(RefusalFrame.text(of: frame.payload))))
        }
        guard case .open(let peer) = phase else { return greet(frame) }
        guard frame.kind == .message, frame.version == peer.version else {
            return refuse(
                .malformed(
                    "a message of kind \(frame.kind) and version \(frame.version) after the "
                        + "handshake, instead of an ordinary message of the agreed version \(peer.version)"))
        }
        owner.received(frame.payload, on: self, from: peer)
    }

    // MARK: Writing

    private func flush() {
        while isTalking, stage() {
            switch channel.write(staged[stagedStart...]) {
            case .bytes(let count):
                stagedStart += count
                isWriteBlocked = false
            case .stopped(.wantsWrite), .stopped(.wantsRead):
                isWriteBlocked = true
                return
            case .stopped(.closed): return end(.lost("the connection was closed by the other side"))
            case .stopped(.failed(let failure)): return fail(failure)
            case .stopped(.done): return
            }
        }
    }

    /// Refills the write buffer `staged` from the send queue if the buffer is used up, and returns whether
    /// there are bytes to write. The buffer is kept small, because a frame that has left the queue can no
    /// longer be replaced by a newer frame.
    private func stage() -> Bool {
        if stagedStart < staged.count { return true }
        isWriteBlocked = false
        staged = []
        stagedStart = 0
        while staged.count < PeerLink.stagedBytes, let frame = queue.pop() {
            staged.append(contentsOf: frame)
        }
        return !staged.isEmpty
    }

    // MARK: Closing

    private func refuse(_ reason: RefusalReason) { end(.refused(reason), farewell: reason) }

    private func fail(_ failure: TLSChannel.Failure) {
        switch failure {
        case .socket(let code): end(.lost(SystemError(call: "link", code: code).reason))
        case .retiredSecret: end(.refused(owner.refusalOfRetiredSecret))
        // In TLS 1.3, the connecting side finishes its handshake before the listener has verified that side's
        // credentials. The listener's rejection can therefore arrive after the handshake, at any time until
        // the link is open.
        case .refusedUs(let why): end(.refused(peer == nil ? .proofRefused(why) : .malformed("\(why) (TLS)")))
        case .refused(let reason): end(.refused(reason))
        }
    }

    private func refreshInterest() {
        let wants = phase == .connecting || isWriteBlocked || isReadBlockedByWrite
        guard phase != .ended, wants != wantsWrite else { return }
        wantsWrite = wants
        owner.interestChanged(self)
    }
}
