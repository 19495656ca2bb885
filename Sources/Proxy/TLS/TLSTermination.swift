internal import Platform
internal import Synchronization

/// Remembers, for the write port and the read port, the certificate that a server presented most recently.
/// All workers share one instance.
final class SeenCertificates: Sendable {
    /// A certificate, the server that presented it, and the time at which it did so.
    struct PresentedCertificate {
        let certificate: ServerCertificate
        let server: ProxyTarget
        let time = BootClock.now()
    }

    private let sightings = Mutex<[ProxyPurpose: PresentedCertificate]>([:])

    subscript(purpose: ProxyPurpose) -> PresentedCertificate? {
        get { sightings.withLock { $0[purpose] } }
        set { sightings.withLock { $0[purpose] = newValue } }
    }
}

/// Decides for one worker whether the proxy terminates a session's TLS, and which certificate it presents to
/// the client (docs/internals/proxy.md: Terminating TLS). Used only on the worker's thread.
final class TLSTermination {
    private unowned let worker: RelayWorker
    private(set) lazy var room = ProxyTLSConnection.OutputBuffers()
    private(set) lazy var handshakes = HandshakeThread(loop: worker.loop)
    private lazy var policyFile = WatchedFile<TLSPolicy>(
        worker.options.runtimeDirectory + "/" + TLSPolicy.fileName, TLSPolicy.init)
    /// The last server whose TLS the proxy could not terminate, usually because it lacks the server's private
    /// key. The proxy passes TLS through to that server until the deadline, or until the keys have changed.
    private var foreign: (target: ProxyTarget?, keys: ServerKeys?, until: Deadline)?
    private var warning = ThrottledWarning()

    init(worker: RelayWorker) { self.worker = worker }

    private var seen: SeenCertificates.PresentedCertificate? {
        get { worker.cancelHandler.certificates[worker.purpose] }
        set { worker.cancelHandler.certificates[worker.purpose] = newValue }
    }

    /// The contents of the agent's key file; nil if the file is missing or invalid. A missing file is not
    /// logged: it is normal when the cluster passes all TLS through, and the agent itself reports a failure
    /// to write the file.
    private var policy: TLSPolicy? {
        do { return try policyFile.value() } catch {
            if Files.exists(policyFile.path) {
                warning.log(
                    "the proxy can't terminate TLS, and passes it through to Postgres",
                    [("error", "\(error)")])
            }
            return nil
        }
    }

    /// Returns whether the proxy should try to terminate the TLS of a session that is already connected to
    /// its server.
    func terminates(_ session: Session) -> Bool {
        isReadHere(session) && mayTerminate(session, for: session.target)
    }

    /// Returns whether this proxy is the one that reads the session's messages. If the session is forwarded
    /// to the proxy on the server's machine, that proxy reads them, unless this proxy must keep the session
    /// across a switchover.
    private func isReadHere(_ session: Session) -> Bool {
        guard let route = worker.newestRoute, route.keepsAddresses, session.arrival == nil else {
            return true
        }
        return route.member == worker.hopSettings?.node || worker.keeper.keeps(session)
    }

    /// Returns whether the proxy may terminate the session's TLS. The settings must ask for it, the client
    /// must not need to present a certificate to Postgres, and no recent attempt with `target` may have
    /// failed.
    func mayTerminate(_ session: Session, for target: ProxyTarget?) -> Bool {
        guard let route = worker.newestRoute, !session.passesTLS, !session.isPooled,
            route.terminatesTLS || route.keepsSessions && worker.purpose == .writes && session.arrival == nil,
            let client = session.peer
        else { return false }
        guard let policy, !policy.passes(client) else { return false }
        guard let foreign else { return true }
        return foreign.target != target || foreign.keys !== policy.keys || foreign.until.isPast
    }

    // MARK: Servers

    /// Returns whether the server of this TLS connection has proved that it has one of the cluster's private
    /// keys.
    func knows(_ server: ProxyTLSConnection) -> Bool { policy?.keys.know(server) == true }

    /// Returns the certificate that the server presented in its completed handshake, and remembers it for
    /// later clients. Returns nil if the proxy lacks the certificate's private key.
    func certificate(of server: ProxyTLSConnection, at target: ProxyTarget?) -> ServerCertificate? {
        guard let target, let certificate = policy?.keys.certificate(of: server) else { return nil }
        seen = .init(certificate: certificate, server: target)
        return certificate
    }

    func noteForeignCertificate(at target: ProxyTarget?) {
        if foreign?.target != target, policy != nil {
            Log.notice(
                "the proxy passes TLS through without decrypting it, so these sessions can't be moved "
                    + "to a new primary. Either this node lacks the private key of the Postgres server's "
                    + "certificate, or the proxy's own TLS handshake with that server failed",
                [("server", target.map { "\($0.address)" } ?? "")])
        }
        (foreign, seen) = ((target, policy?.keys, .after(ProxyLimits.foreignCertificate)), nil)
    }

    func noteServerWithoutTLS() { seen = nil }

    // MARK: Handshakes without a server

    /// Returns the certificate of `target` if that server presented it a moment ago and the session may use
    /// it. The proxy can then perform the client's handshake before it connects to the server, so a
    /// connection that never logs in starts no Postgres backend.
    func freshCertificate(of target: ProxyTarget, for session: Session) -> ServerCertificate? {
        guard session.wantsTLS, worker.purpose == .writes, let seen, seen.server == target,
            seen.time.elapsed < ProxyLimits.freshCertificate,
            isReadHere(session), mayTerminate(session, for: target)
        else { return nil }
        return seen.certificate
    }

    /// Returns the certificate to present to a client that connects while the primary is draining, that is,
    /// finishing its statements before it stops. The proxy must read that client's first packet, which may
    /// cancel a running statement.
    func certificateDuringDrain(for session: Session) -> ServerCertificate? {
        guard session.wantsTLS, worker.purpose == .writes, let route = worker.primaryRoute, route.isDraining,
            mayTerminate(session, for: route.target)
        else { return nil }
        if let seen, seen.server == route.target { return seen.certificate }
        return policy.flatMap { $0.isOwnKeyShared ? $0.ownCertificate : nil }
    }

    /// The certificate to present to a client that is only sent an error. It need not match any server,
    /// because no server gets that client's login.
    var certificateForRefusal: ServerCertificate? {
        policy.flatMap { $0.ownCertificate ?? seen?.certificate }
    }
}
