internal import Consensus
internal import Glibc
internal import Issuing
internal import Platform
internal import Supervision

/// Runs the readiness checks that test whether a new client can connect and write: `login`, `tls`, `writes`,
/// `rules` and `proxy`.
struct ClientCheck {
    /// The time until which the test login at the member's own network address is skipped.
    ///
    /// That login can fail although the member is healthy, because the machine is behind NAT or because
    /// `pg_hba.conf` sees a different source address. It is not retried often, because each failure may add a
    /// line to the server log. In the meantime, the other members' replication connections prove that the
    /// address works.
    private var ownAddressBarredUntil = Deadline.zero
    /// Whether a login at the member's own address has ever succeeded. If so, NAT can't explain a later
    /// failure to connect, and that failure counts as a fault.
    private var hasReachedOwnAddress = false

    private static let barTime = Duration.seconds(900)

    /// Makes the next run of the check try the member's own address, even if that login was being skipped.
    mutating func forget() { ownAddressBarredUntil = .zero }

    mutating func run(
        _ plan: ReadinessPlan, _ server: ServerConfiguration, at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) {
        if server.hasTLS { Self.tryTLS(at: instance, on: plan.own.member, &report) }
        if report.faults.isEmpty { tryLogin(plan.own, at: instance, &report) }
        Self.checkWrites(server, at: instance, &report)
    }

    /// Tests a login over TCP at the member's own address. The test uses the replication role, because it is
    /// the only role that is not a superuser and whose password the agent knows.
    private mutating func tryLogin(
        _ own: Upstream, at instance: PostgresInstance, _ report: inout ReadinessReport
    ) {
        var faults: [ReadinessFault] = []
        var isBarred = !ownAddressBarredUntil.isPast || own.usesSourceRole
        do throws(PostgresError) {
            if !isBarred {
                try own.logIn(from: instance, databases: AgentDatabase(instance: instance).candidates)
                hasReachedOwnAddress = true
            }
        } catch {
            let isUnreachable =
                error.kind == .timedOut
                || ["Is the server running", "could not translate"].contains { error.message.contains($0) }
            isBarred = isUnreachable && !hasReachedOwnAddress || error.state?.code == "28000"
            if isBarred {
                ownAddressBarredUntil = Deadline.after(Self.barTime)
            } else if error.state?.category != "57" {
                // The agent's own login has just succeeded, so this error may affect only the replication
                // role, and not all clients.
                faults.append(Self.fault(of: error, own.member, isCertain: false))
            }
        }
        let way = isBarred ? "over the Unix socket" : "at \(own.address), port \(own.port)"
        report.conclude(.login, faults, otherwise: "a new session can be opened \(way)")
    }

    /// Converts the error of a failed login into a readiness fault with a remedy.
    ///
    /// - Parameter isCertain: Whether the error is known to affect all clients. That is so if the login did
    ///   not depend on anything that a user can set for a single role.
    static func fault(of error: PostgresError, _ member: MemberID, isCertain: Bool = true) -> ReadinessFault {
        let reason = "a new session fails: \(error.firstSentence)"
        if error.state == .tooManyConnections {
            return ReadinessFault(
                .login, reason,
                remedy: "close some sessions, use a connection pooler, or raise max_connections")
        }
        if let resource = error.shortage {
            return ReadinessFault(.login, reason, remedy: resource.remedy(on: member))
        }
        if error.isDamage {
            return ReadinessFault(
                .login, reason, remedy: "`matriarch reinit \(member)`", barsClients: isCertain)
        }
        // Only I/O errors and internal errors mark the member as refusing clients. A shortage of memory or
        // processes is temporary, and must not make a load balancer close the working sessions.
        let isBroken = isCertain && ["58", "XX"].contains(error.state?.category)
        guard isBroken || isCertain && error.message.contains("No such file or directory") else {
            return ReadinessFault(.login, reason, remedy: "read the server log on \(member)")
        }
        let cause =
            error.message.contains("shared memory")
            ? "; also find out what removes Postgres' files in /dev/shm (possible cause: RemoveIPC in "
                + "logind.conf)" : ""
        return ReadinessFault(
            .login, reason, remedy: "`matriarch restart \(member)`\(cause)", barsClients: isBroken,
            restartRepairs: true)
    }

    private static func tryTLS(
        at instance: PostgresInstance, on member: MemberID, _ report: inout ReadinessReport
    ) {
        let port = UInt16(clamping: instance.port)
        guard let address = SocketAddress.listening(on: instance.listenAddresses, port: port).first else {
            return
        }
        let remedy =
            "correct the ssl settings or files that the server log on \(member) reports, then reload Postgres"
        let fault: ReadinessFault? =
            switch handshake(with: address) {
            case .done: nil
            case .declined:
                ReadinessFault(
                    .tls, "ssl is on, but Postgres offers no TLS", remedy: remedy, barsClients: true,
                    restartRepairs: true)
            case .failed(let why):
                ReadinessFault(.tls, "a TLS handshake fails: \(why)", remedy: remedy, barsClients: true)
            case .outOfDate(let why):
                ReadinessFault(
                    .tls, "the certificate that Postgres presents \(why)",
                    remedy:
                        "put a valid certificate in ssl_cert_file on \(member), then: select pg_reload_conf()"
                )
            case .silence, .refused:
                ReadinessFault(
                    .login, "Postgres does not answer a request for TLS",
                    remedy: "read the server log on \(member)")
            }
        report.conclude(
            .tls, fault.map { [$0] } ?? [], otherwise: "a TLS handshake shows a valid certificate")
    }

    /// Tests whether a connection to the local proxy reaches a Postgres server. Any answer from the server
    /// counts as success, because the primary's own checks cover problems of that server.
    static func tryProxy(at address: SocketAddress, on member: MemberID, _ report: inout ReadinessReport) {
        let connection = "a connection to port \(address.port ?? 0)"
        let failure: String? =
            switch handshake(with: address) {
            case .silence: "does not reach the primary"
            case .refused(let why): "is refused: \(why)"
            case .done, .declined, .failed, .outOfDate: nil
            }
        let remedy =
            "on \(member), check `systemctl status matriarch-proxy` and the network connection to the primary"
        report.conclude(
            .proxy,
            failure.map { [ReadinessFault(.proxy, "\(connection) on \(member) \($0)", remedy: remedy)] }
                ?? [],
            otherwise: "\(connection) reaches the primary")
    }

    private static func handshake(with address: SocketAddress) -> CertificateCheck.TLSHandshakeResult {
        guard let socket = try? Sockets.connectBlocking(to: address, timeout: ReadinessProbe.timeout) else {
            return .silence
        }
        defer { close(socket) }
        return CertificateCheck.handshake(on: socket)
    }

    /// Tests whether `default_transaction_read_only` makes all sessions read-only. The agent's write probe
    /// can't detect that, because it overrides the setting. A value in the agent's own configuration file is
    /// no fault, because the agent sets it on purpose when a disk reaches `disk_read_only_at`.
    private static func checkWrites(
        _ server: ServerConfiguration, at instance: PostgresInstance, _ report: inout ReadinessReport
    ) {
        let name = "default_transaction_read_only"
        let faults = server.values(of: name).filter { setting in
            let value = setting.value.lowercased()
            return setting.isGeneral && setting.origin != ManagedSettings(instance: instance).file
                && (value == "on" || ["t", "y", "1"].contains(value.prefix(1)))
        }
        report.conclude(
            .writes,
            faults.map {
                ReadinessFault(
                    .writes, "clients' transactions are read-only: \(name) is on, set by \($0.origin)",
                    remedy: "reset \(name) where it was set")
            }, otherwise: "no setting makes all sessions read-only")
    }

    /// Tests whether Postgres has loaded the cluster's `pg_hba.conf` rules. Rules that failed to load are
    /// tried again at the next start of Postgres. A restart is therefore offered as the repair if a trial
    /// server can load the rules.
    static func tryRules(
        _ plan: ReadinessPlan, at instance: PostgresInstance, _ report: inout ReadinessReport
    ) {
        let hba: String
        do { hba = try Files.readText(AccessFileGenerator.hbaFile(instance)) } catch {
            let reason = "the access rules could not be checked: \(error)"
            return report.faults.append(
                ReadinessFault(
                    .rules, reason,
                    remedy: "make the pg_hba file named in the error readable for the agent's user"))
        }
        guard let failure = AccessFileGenerator.failure(in: hba) else {
            return report.passed.append((.rules, "Postgres has loaded the cluster's access rules"))
        }
        let rules = plan.access.flatMap { try? ParsedAccessRules($0) }
        let wouldLoad = try? rules.map { try TrialServer(instance).obstacle(toLoading: $0) == nil }
        report.faults.append(
            ReadinessFault(
                .rules, failure,
                remedy:
                    "change that rule (`matriarch access set`), or fix the reported error on "
                    + "\(plan.own.member)",
                barsClients: true,
                restartRepairs: wouldLoad == true))
    }
}
