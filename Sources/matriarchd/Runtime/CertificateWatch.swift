import Peers
import Platform
import Postgres
import Supervision

/// Reloads this node's certificate when its files change or a renewal is due, and warns before it expires.
final class CertificateWatch {
    private static let interval: Duration = .seconds(60)
    /// One warning is given when fewer days are left than each of these.
    private static let warnings: [Int64] = [30, 7, 1, 0]

    /// Called on the loop with the renewed proof.
    var onRenewal: ((Proof) throws -> Void)?
    var onEvent: ((EventRecord.Level, String) -> Void)?
    var onVerdict: ((Problem?) -> Void)?

    private let loop: EventLoop
    /// Files are read on this thread, because a disk may hang.
    private let worker: WorkerThread
    private let instance: PostgresInstance
    private var proof: Proof
    private var told = 0
    private var failure: String?

    /// Returns nil for a node that authenticates by the secret alone.
    init?(_ proof: Proof, instance: PostgresInstance, loop: EventLoop) throws {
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
            self?.look()
            self?.start()
        }
    }

    func stop() { worker.stop(join: false) }

    /// Reads the files, periodically and on SIGHUP. Only one read is queued at a time, in case the disk
    /// hangs.
    func look() {
        let renew: @Sendable () throws -> PeerCertificate? = { [certificate = proof.certificate, instance] in
            let next = try certificate?.successor(at: WallClock.now().seconds)
            try next?.install(at: instance)
            return next
        }
        try? worker.submit({ Result(catching: renew) }, then: { [weak self] in self?.take($0) })
    }

    private func take(_ found: Result<PeerCertificate?, any Error>) {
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
            let text = "the new certificate can't be used, so the current one stays in use: \(error)"
            if text != failure { onEvent?(.warning, text) }
            failure = text
        }
    }

    /// The consequence of an expired certificate, for messages.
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
