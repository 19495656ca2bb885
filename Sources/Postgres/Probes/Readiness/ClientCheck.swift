internal import Consensus
internal import Glibc
internal import Issuing
internal import Platform
internal import Supervision

/// Whether a new client gets in and may write: the checks `login`, `tls`, `writes`, `rules` and `proxy`.
struct ClientCheck {
    /// Until then the login at the member's own address is left out, since each failure may cost a line in
    /// the server log: the machine is behind a NAT, or pg_hba sees another source. The other members'
    /// replication connections prove that way meanwhile.
    private var ownAddressBarredUntil = Deadline.zero
    /// From then on no NAT explains a failure to connect.
    private var hasReachedOwnAddress = false

    private static let barTime = Duration.seconds(900)

    /// Has the next round try the member's own address in any case.
    mutating func forget() { ownAddressBarredUntil = .zero }

    mutating func run(
        _ plan: ReadinessPlan, _ server: ServerFacts, at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) {
        if server.hasTLS { Self.tryTLS(at: instance, on: plan.own.member, &report) }
        if report.faults.isEmpty { tryLogin(plan.own, at: instance, &report) }
        Self.checkWrites(server, at: instance, &report)
    }

    /// The replication role is the one role with a known password that is no superuser.
    private mutating func tryLogin(
        _ own: Upstream, at instance: PostgresInstance, _ report: inout ReadinessReport
    ) {
        var faults: [ReadinessFault] = []
        var isBarred = !ownAddressBarredUntil.isPast || own.isBorrowed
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
                // The agent's own session has just begun, so this may bar only the role.
                faults.append(Self.fault(of: error, own.member, isCertain: false))
            }
        }
        let way = isBarred ? "over the Unix socket" : "at \(own.address), port \(own.port)"
        report.conclude(.login, faults, otherwise: "a new session can be opened \(way)")
    }

    /// - Parameter isCertain: the login depends on nothing that a user can set for a role.
    static func fault(of error: PostgresError, _ member: MemberID, isCertain: Bool = true) -> ReadinessFault {
        let reason = "a new session fails: \(error.firstSentence)"
        if error.state == .tooManyConnections {
            return ReadinessFault(
                .login, reason,
                remedy: "close some sessions, use a connection pooler, or raise max_connections")
        }
        if error.isDamage {
            return ReadinessFault(
                .login, reason, remedy: "`matriarch reinit \(member)`", barsClients: isCertain)
        }
        // A lack of memory or processes passes, and sessions that are open must not be cut for it.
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

    /// Whether the proxy leads to a server. What that server answers is the primary's to judge.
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

    private static func handshake(with address: SocketAddress) -> CertificateCheck.Handshake {
        guard let socket = try? Sockets.connectBlocking(to: address, timeout: ReadinessProbe.timeout) else {
            return .silence
        }
        defer { close(socket) }
        return CertificateCheck.handshake(on: socket)
    }

    /// The agent's own write probe overrides this setting. In the agent's file it is `disk_read_only_at`.
    private static func checkWrites(
        _ server: ServerFacts, at instance: PostgresInstance, _ report: inout ReadinessReport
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

    /// Rules that Postgres could not load are tried again at its next start.
    static func tryRules(
        _ plan: ReadinessPlan, at instance: PostgresInstance, _ report: inout ReadinessReport
    ) {
        let hba: String
        do { hba = try Files.readText(AccessRules.hbaFile(instance)) } catch {
            let reason = "the access rules could not be checked: \(error)"
            return report.faults.append(
                ReadinessFault(
                    .rules, reason,
                    remedy: "make the pg_hba file named in the error readable for the agent's user"))
        }
        guard let failure = AccessRules.failure(in: hba) else {
            return report.passed.append((.rules, "Postgres has loaded the cluster's access rules"))
        }
        let rules = plan.access.flatMap { try? ClientRules($0) }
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
