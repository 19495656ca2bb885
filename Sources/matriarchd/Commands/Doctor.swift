import Config
import Consensus
import Control
import Peers
import Platform
import Postgres
import Supervision

/// Implements `matriarch doctor`: runs diagnostic checks on this node, and asks the other members to run
/// theirs.
final class Doctor {
    /// The total time allowed for the queries to Postgres.
    private static let budget = Duration.seconds(3)
    /// The time allowed for scanning the data directory.
    private static let fileBudget = Duration.milliseconds(1500)
    /// The time allowed for all checks of one node. An agent that asks another member waits one second
    /// longer.
    private static let timeout = Duration.seconds(6)
    private static let connectTime = Duration.seconds(1)
    /// The largest clock difference between two nodes that causes no warning, in milliseconds. With a larger
    /// difference, the timestamps in their logs and events can't be compared.
    private static let clockTolerance: Int64 = 500
    /// The maximum number of runs of the checks that may be queued on the worker thread.
    private static let capacity = 4

    private let node: any NodeView
    private let peers: PeerRequestDispatcher
    private let network: PeerNetwork
    private let worker: WorkerThread
    var settings: SettingsCheck?

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, network: PeerNetwork)
        throws(SystemError)
    {
        self.node = node
        self.peers = peers
        self.network = network
        worker = try WorkerThread(name: "examiner", loop: loop, capacity: Doctor.capacity)
        peers.serve(PeerRequests.findings) { [unowned self] _, reply in examineNode(reply) }
    }

    // MARK: this node

    /// Runs this node's checks. The slow checks run on a worker thread, because a disk or Postgres may hang.
    func examineNode(_ done: @escaping ([DiagnosticFinding]) -> Void) {
        let configuration = node.configuration
        let name = configuration.nodeName
        let lines = node.status().members
        // Only members that run as primary or standby are tested. For the others, the cluster's list of
        // problems already says why Postgres is not running.
        let running = lines.filter { $0.role != .none }.map(\.name)
        let members = node.document?.members.filter { running.contains($0.id.name) }
        let known =
            node.findings + LinkFindings(node: node, network: network).findings
            + ProxyFindings.of(configuration, node.document?.security)
        var (slow, pending): ([DiagnosticFinding]?, [DiagnosticFinding]?) = (nil, settings == nil ? [] : nil)
        let finish = {
            if let slow, let pending { done((known + pending + slow).map { Doctor.signed($0, name) }) }
        }
        let conclude = { (found: [DiagnosticFinding]?) in
            slow = found ?? [Doctor.stuck]
            finish()
        }
        settings?.run { [self] in
            pending = settings?.findings
            finish()
        }
        let secret: @Sendable () -> [DiagnosticFinding] = { [document = node.document] in
            SecretFiles(configuration).findings(document, node: name, members: lines)
        }
        do {
            try worker.submit(
                { Doctor.slowFindings(configuration, members) + secret() },
                until: .after(Doctor.timeout), then: conclude)
        } catch { conclude(nil) }
    }

    private static let stuck = DiagnosticFinding(
        .warning, "doctor",
        "the checks of this machine timed out: possible causes are a disk or a DNS server that does not "
            + "respond",
        remedy: "on that node, run: dmesg | tail; ps -u postgres -Lo stat,wchan,comm | grep ^D")

    private static func slowFindings(_ configuration: Configuration, _ members: [Member]?)
        -> [DiagnosticFinding]
    {
        let unreadable = AgentUser(of: configuration).findings
        var findings =
            HostDiagnostics(of: configuration).findings
            + ReplacedLibraryCheck(configuration: configuration).findings
        findings += unreadable.isEmpty ? readinessFindings(configuration) : unreadable
        // The remaining checks need Postgres, which runs only on a data node that has joined a cluster.
        guard configuration.nodeKind == .data, let members else { return findings }
        findings += configuration.postgresInstance.fileFindings(within: fileBudget)
        findings += configuration.postgresInstance.tlsFindings
        findings += postgresPortFindings(members, but: configuration.nodeName)
        guard members.contains(where: { $0.id.name == configuration.nodeName }) else { return findings }
        let begun = BootClock.now()
        var left: Duration { budget - begun.elapsed }
        findings += configuration.postgresInstance.accessFindings(within: budget / 2)
        findings += configuration.postgresInstance.selfReport(within: left)
        return findings + certificateFindings(configuration.postgresInstance, within: left)
    }

    private static func signed(_ finding: DiagnosticFinding, _ name: String) -> DiagnosticFinding {
        var finding = finding
        finding.node = name
        return finding
    }

    /// Checks that this node's cluster secret and certificate can be loaded from their files, and that the
    /// certificate does not expire soon.
    private static func readinessFindings(_ configuration: Configuration) -> [DiagnosticFinding] {
        // A missing default secret file is no problem, because a node without peers generates the secret when
        // it starts.
        let hasFiles = configuration.clusterSecretFile != nil || configuration.tlsCAFile != nil
        if !hasFiles, !Files.exists(configuration.clusterSecretPath) { return [] }
        do {
            guard let certificate = try configuration.loadProof().certificate else { return [] }
            return endFindings(
                certificate.end, of: "the certificate of this node",
                CertificateWatch.consequence(at: configuration.postgresInstance),
                remedy: certificate.source.remedy)
        } catch {
            let remedy =
                error is SecretError
                ? "copy the secret file from another member, and give it owner postgres and mode 600"
                : "replace the certificate files: the agent reads them once a minute"
            return [
                DiagnosticFinding(
                    .alarm, "secret", "the agent would fail at its next start: \(error)", remedy: remedy)
            ]
        }
    }

    /// Checks that the certificate which this member's Postgres presents to clients is readable and does not
    /// expire soon.
    private static func certificateFindings(_ instance: PostgresInstance, within time: Duration)
        -> [DiagnosticFinding]
    {
        guard time > .zero, let path = instance.certificateFile(within: time) else { return [] }
        let remedy = "put a new certificate in \(path), then run: select pg_reload_conf()"
        guard let text = try? Files.readAll(path, limit: 1 << 20), let end = CertificateExpiry.end(of: text)
        else {
            let problem = "the certificate of Postgres, \(path), can't be read"
            return [DiagnosticFinding(.warning, "certificate", problem, remedy: remedy)]
        }
        return endFindings(
            end, of: "the certificate of Postgres", "clients that verify it cannot connect", remedy: remedy)
    }

    private static func endFindings(
        _ end: Int64, of what: String, _ consequence: String, remedy: String
    ) -> [DiagnosticFinding] {
        let left = end - WallClock.now().seconds
        let days = left / 86_400
        guard days < daysToRenew else { return [] }
        let problem = left < 0 ? "\(what) has expired: \(consequence)" : "\(what) expires in \(days) days"
        return [DiagnosticFinding(left < 0 ? .alarm : .warning, "certificate", problem, remedy: remedy)]
    }

    private static let daysToRenew = 30

    /// Checks that this node can connect to the Postgres port of every other data member. After a failover,
    /// any member may have to stream WAL from any other.
    private static func postgresPortFindings(_ members: [Member], but name: String) -> [DiagnosticFinding] {
        let others = members.filter { $0.kind == .data && $0.id.name != name }
        let probes = others.map { PortProbe($0.address, UInt16(clamping: $0.postgresPort)) }
        let deadline = Deadline.after(connectTime)
        return zip(others, probes).compactMap { member, probe in
            guard let reason = probe.refusal(until: deadline) else { return nil }
            let port = member.postgresPort
            return DiagnosticFinding(
                .warning, "ports", "Postgres on \(member.id) can't be reached from this node: \(reason)",
                remedy:
                    "check that the firewall lets the members reach \(member.address) on postgres_port "
                    + "(\(port)), or start Postgres on \(member.id)"
            )
        }
    }

    // MARK: the cluster

    /// Collects the findings of all reachable members, and reports those that did not answer.
    func examineCluster(_ done: @escaping ([DiagnosticFinding]) -> Void) {
        let zones = node.explanation().zoneFindings
        let others = node.status().members.filter(\.reachable).map { MemberID($0.name) }.filter {
            $0 != node.me
        }
        peers.askAll(others, PeerRequests.clock, "") { [self] clocks in
            let drift = Doctor.clockFindings(clocks, beside: node.configuration.nodeName)
            examineNode { [peers] mine in
                peers.askAll(others, PeerRequests.findings, "", within: Doctor.timeout + .seconds(1)) {
                    let theirs = Doctor.findings(in: $0)
                    let untimed = $0.all.map(\.member).filter { clocks[$0] == nil }.map {
                        DiagnosticFinding(
                            .note, "clock",
                            "this member's clock could not be checked: its agent did not answer in time",
                            node: $0.name)
                    }
                    done(zones + drift + untimed + mine + theirs)
                }
            }
        }
    }

    /// Returns the findings that the members sent, plus a warning for each member that sent no readable
    /// answer.
    static func findings(in answers: PeerRequestDispatcher.Answers<[DiagnosticFinding]>)
        -> [DiagnosticFinding]
    {
        let missing =
            answers.silent.map { ($0, "did not answer") }
            + answers.unreadable.map { ($0, "gave an answer that can't be read") }
        return answers.all.flatMap(\.value)
            + missing.map { name, reason in
                DiagnosticFinding(
                    .warning, "doctor",
                    "its agent \(reason): this member's own checks are missing from this report",
                    remedy: "on \(name), run: matriarch doctor", node: name)
            }
    }

    static func clockFindings(_ answers: PeerRequestDispatcher.Answers<ClockReading>, beside name: String)
        -> [DiagnosticFinding]
    {
        let (mine, now) = (ClockReading().milliseconds, BootClock.now())
        return answers.all.compactMap { answer in
            // The peer read its clock about half a round trip before the answer arrived.
            let age = (now - answer.arrivedAt + answer.took / 2).milliseconds
            let offset = answer.value.milliseconds + age - mine
            guard abs(offset) > clockTolerance else { return nil }
            let way = offset > 0 ? "ahead of" : "behind"
            let held =
                ClockAgreement.agree(offset / 1000, 0)
                ? ""
                : ". If the primary's clock disagrees with a majority of the members, scheduled "
                    + "backups stop, and an alarm reports that"
            return DiagnosticFinding(
                .warning, "clock",
                "its clock is \(abs(offset)) ms \(way) the clock of \(name): timestamps in logs and "
                    + "events are out of order. The primary's lease is not affected"
                    + held,
                remedy: "synchronize the clocks: run `apt install chrony` on each member",
                node: answer.member.name)
        }
    }
}
