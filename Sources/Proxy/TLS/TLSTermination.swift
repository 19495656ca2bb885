internal import Platform
internal import Synchronization

/// The certificate that the server of each port showed last. All workers share it.
final class SeenCertificates: Sendable {
    struct Sighting {
        let certificate: ServerCertificate
        let server: ProxyTarget
        let time = BootClock.now()
    }

    private let sightings = Mutex<[ProxyPurpose: Sighting]>([:])

    subscript(purpose: ProxyPurpose) -> Sighting? {
        get { sightings.withLock { $0[purpose] } }
        set { sightings.withLock { $0[purpose] = newValue } }
    }
}

/// Decides for one worker whose TLS the proxy terminates, and which certificate it shows
/// (docs/internals/proxy.md: Terminating TLS). Used on the worker's thread only.
final class TLSTermination {
    private unowned let worker: Worker
    private(set) lazy var room = TLSLeg.Room()
    private(set) lazy var handshakes = HandshakeThread(loop: worker.loop)
    private lazy var policyFile = WatchedFile<TLSPolicy>(
        worker.options.runtimeDirectory + "/" + TLSPolicy.fileName, TLSPolicy.init)
    /// A server for whose certificate the proxy has no key is not tried again for a while, or until the keys
    /// have changed.
    private var foreign: (target: ProxyTarget?, keys: ServerKeys?, until: Deadline)?
    private var warning = ThrottledWarning()

    init(worker: Worker) { self.worker = worker }

    private var seen: SeenCertificates.Sighting? {
        get { worker.cancelHandler.certificates[worker.purpose] }
        set { worker.cancelHandler.certificates[worker.purpose] = newValue }
    }

    /// The file is missing while the cluster passes all TLS through. The agent reports if it can't write it.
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

    /// Whether the proxy tries to terminate the TLS of a session that has its connection to a server.
    func terminates(_ session: Session) -> Bool {
        isReadHere(session) && mayTerminate(session, for: session.target)
    }

    /// The proxy beside the server reads a session that hops there, unless this proxy must keep it.
    private func isReadHere(_ session: Session) -> Bool {
        guard let route = worker.newestRoute, route.keepsAddresses, session.arrival == nil else {
            return true
        }
        return route.member == worker.hopSettings?.node || worker.keeper.keeps(session)
    }

    /// Whether the settings ask for termination, and the client needs no TLS with Postgres itself.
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

    /// Whether the server behind a leg has proved that it has one of the cluster's keys.
    func knows(_ server: TLSLeg) -> Bool { policy?.keys.know(server) == true }

    /// The certificate of a server with which a handshake is complete; nil if the proxy lacks its key.
    func certificate(of server: TLSLeg, at target: ProxyTarget?) -> ServerCertificate? {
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
        (foreign, seen) = ((target, policy?.keys, .after(Limit.foreignCertificate)), nil)
    }

    func noteServerWithoutTLS() { seen = nil }

    // MARK: Handshakes without a server

    /// The certificate that a server has shown a moment ago. With it, a connection that turns out to be no
    /// login costs Postgres nothing.
    func freshCertificate(of target: ProxyTarget, for session: Session) -> ServerCertificate? {
        guard session.wantsTLS, worker.purpose == .writes, let seen, seen.server == target,
            seen.time.elapsed < Limit.freshCertificate,
            isReadHere(session), mayTerminate(session, for: target)
        else { return nil }
        return seen.certificate
    }

    /// The certificate for a client that comes during a drain, and may bring a cancel for a running
    /// statement.
    func certificateDuringDrain(for session: Session) -> ServerCertificate? {
        guard session.wantsTLS, worker.purpose == .writes, let route = worker.primaryRoute, route.isDraining,
            mayTerminate(session, for: route.target)
        else { return nil }
        if let seen, seen.server == route.target { return seen.certificate }
        return policy.flatMap { $0.isOwnKeyShared ? $0.ownCertificate : nil }
    }

    /// The certificate for a client that is only told why it is refused. No server gets its login.
    var certificateForRefusal: ServerCertificate? {
        policy.flatMap { $0.ownCertificate ?? seen?.certificate }
    }
}
