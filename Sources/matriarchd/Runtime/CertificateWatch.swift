import Peers
import Platform
import Postgres
import Supervision

/// Reloads this node's certificate when its files change or a renewal is due, and warns before it expires.
final class CertificateWatch {
    private static let interval: Duration = .seconds(60)
    /// The thresholds for expiry warnings, in days. The operator is warned once each time the certificate's
    /// remaining lifetime falls below a threshold.
    private static let warnings: [Int64] = [30, 7, 1, 0]

    /// Called on the event loop with this node's credentials after the certificate has been renewed.
    var onRenewal: ((PeerAuthentication) throws -> Void)?
    var onEvent: ((EventRecord.Level, String) -> Void)?
    var onVerdict: ((Problem?) -> Void)?

    private let loop: EventLoop
    /// The thread that reads the certificate files, so that a hanging disk does not block the event loop.
    private let worker: WorkerThread
    private let instance: PostgresInstance
    private var proof: PeerAuthentication
    private var told = 0
    private var failure: String?

    /// Installs the node's certificate for Postgres. Returns nil if the node has no certificate, and so
    /// authenticates only by the cluster secret.
    init?(_ proof: PeerAuthentication, instance: PostgresInstance, loop: EventLoop) throws {
        guard let certificate = proof.certificate else { return nil }
        try certificate.install(at: instance)
        self.loop = loop
        self.instance = instance
        self.proof = proof
        worker = try WorkerThread(name: "certificates", loop: loop, capacity: 1)
    }

    func start() {
        warn()
        _ = loop.after(Self.interval) { [weak self] in
            self?.checkForRenewal()
            self?.start()
        }
    }

    func stop() { worker.stop(join: false) }

    /// Checks for a new or renewed certificate on the worker thread. This runs periodically and on SIGHUP. At
    /// most one check is queued, so that checks do not pile up while the disk hangs.
    func checkForRenewal() {
        let renew: @Sendable () throws -> PeerCertificate? = { [certificate = proof.certificate, instance] in
            let next = try certificate?.successor(at: WallClock.now().seconds)
            try next?.install(at: instance)
            return next
        }
        try? worker.submit({ Result(catching: renew) }, then: { [weak self] in self?.handle($0) })
    }

    private func handle(_ found: Result<PeerCertificate?, any Error>) {
        do {
            let next = try found.get()
            failure = nil
            guard let certificate = next else { return }
            var renewed = proof
            renewed.certificate = certificate
            try onRenewal?(renewed)
            proof = renewed
            told = 0
            onEvent?(.notice, "the new certificates were loaded, and are used from now on")
            warn()
        } catch {
            let text = "a new certificate could not be loaded, so the current one stays in use: \(error)"
            if text != failure { onEvent?(.warning, text) }
            failure = text
        }
    }

    /// Returns a text for messages that says what happens once this node's certificate has expired.
    static func consequence(at instance: PostgresInstance) -> String {
        let postgres =
            instance.replicationTLS?.isRequired == true
            ? "Postgres refuses new replication connections at once, but " : ""
        return postgres + "the other agents accept the certificate for seven days after its expiry"
    }

    private func warn() {
        guard let certificate = proof.certificate else { return }
        let left = certificate.end - WallClock.now().seconds
        let stage = Self.warnings.count { left < $0 * 86_400 }
        defer { told = stage }
        let when =
            left < 0 ? "has expired: \(Self.consequence(at: instance))" : "expires in \(left / 86_400) days"
        let remedy = certificate.source.remedy
        if stage == 1, told == 0 { onEvent?(.warning, "this node's certificate \(when); \(remedy)") }
        var problem = Problem.alarm(.certificate, "its certificate \(when)", remedy: remedy)
        problem.stage = String(stage)
        onVerdict?(stage > 1 ? problem : nil)
    }
}
