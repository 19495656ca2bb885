internal import Consensus
internal import Supervision

/// The table of Matriarch's own Prometheus metrics. The metrics that come from Postgres' statistics views are
/// in `StatisticsViewMetrics.all`.
extension Metric {
    static let all = node + cluster + backups + source + events + proxy + copy + process

    private static let node = [
        Metric("matriarch_info", .gauge, "Always 1; the labels identify the node.", labels: infoLabels) {
            scrape in
            let line = scrape.report.own
            let values = [line?.region ?? "", line?.agentVersion ?? "", line?.version ?? ""]
            return [Sample(labels: Array(zip(infoLabels, values)), value: 1)]
        },
        Metric(
            "matriarch_up", .gauge, "1 while the agent is responsive; 0 when the agent hangs."
        ) { scrape in
            scrape.report.isValid(at: scrape.now) ? 1 : 0
        },
        Metric("matriarch_writable", .gauge, "1 while this node accepts writes.") { scrape in
            scrape.report.isWritable(at: scrape.now) ? 1 : 0
        },
        Metric(
            "matriarch_lease_left_seconds", .gauge,
            "Time left on the primary's lease: how long it may keep accepting writes "
                + "without hearing from a majority of voters. 0 on every other node."
        ) { scrape in scrape.seconds(until: scrape.report.leaseUntil) },
        Metric(
            "matriarch_lease_renewal_gap_seconds", .histogram,
            "Measured time between lease renewals while this node is the primary. If a gap comes "
                + "close to lease_duration, the primary stops accepting writes.",
            labels: []
        ) { $0.report.renewalGaps?.samples() ?? [] },
        Metric("pg_up", .gauge, "1 while the local Postgres answers the agent's queries.") { scrape in
            scrape.statistics == nil ? 0 : 1
        },
        oneOf(
            "matriarch_role", "This node's role: 1 for the current role, 0 for the others.", label: "role",
            ["primary", "replica", "witness", "proxy", "none"]
        ) { scrape in scrape.report.isValid(at: scrape.now) ? scrape.report.role.rawValue : "none" },
        oneOf(
            "matriarch_state", "This node's state: 1 for the current state, 0 for the others.",
            label: "state",
            MemberState.allCases.map(\.rawValue)
        ) { scrape in scrape.report.state.rawValue },
        Metric(
            "matriarch_check_passing", .gauge, "1 for each health check of this node that passes.",
            labels: ["check"]
        ) {
            scrape in
            let failing = scrape.failingChecks
            return HealthChecks.Name.allCases.map { name in
                Sample(labels: [("check", name.rawValue)], value: failing.contains(name.rawValue) ? 0 : 1)
            }
        },
        Metric(
            "matriarch_probe_silence_seconds", .gauge,
            "How long the agent's health probes of Postgres and of the disk have been waiting for an "
                + "answer.",
            labels: ["probe"]
        ) { scrape in
            guard let probes = scrape.report.probes else { return [] }
            return [
                Sample(labels: [("probe", "session")], value: probes.session),
                Sample(labels: [("probe", "disk")], value: probes.disk),
            ]
        },
        Metric("matriarch_wal_free_bytes", .gauge, "Free space on the file system of this node's WAL.") {
            scrape in scrape.report.own?.walFreeBytes.map(Double.init)
        },
        Metric(
            "matriarch_disk_used_ratio", .gauge,
            "Used fraction (0 to 1) of this node's fullest data or WAL disk."
        ) {
            scrape in scrape.report.own?.diskPercent.map { Double($0) / 100 }
        },
        Metric(
            "matriarch_disk_read_only", .gauge,
            "1 while applications cannot write because disk usage has reached disk_read_only_at."
        ) {
            scrape in scrape.report.status.readOnly == nil ? 0 : 1
        },
    ]

    private static let infoLabels = ["region", "agent_version", "postgres_version"]

    private static let cluster = [
        Metric(
            "matriarch_problem", .gauge,
            "1 for each current alarm, warning and note. A problem that is caused by another problem "
                + "is omitted.",
            labels: ["kind", "member", "part", "severity"]
        ) { scrape in
            scrape.report.status.problemList.map { problem in
                let subject = [
                    ("kind", problem.kind), ("member", problem.member ?? ""), ("part", problem.part ?? ""),
                ]
                return Sample(labels: subject + [("severity", problem.severity.rawValue)], value: 1)
            }
        },
        Metric("matriarch_xid_age", .gauge, "On the primary: the age of the oldest unfrozen transaction ID.")
        {
            scrape in scrape.report.checks.sample?.horizon.map { Double($0.transactions.value) }
        },
        Metric(
            "matriarch_term", .gauge,
            "The latest Raft term that this node knows. Each election increases the term."
        ) {
            scrape in Double(scrape.report.status.term)
        },
        Metric("matriarch_timeline", .gauge, "The primary's timeline.") { scrape in
            scrape.report.status.timeline.map(Double.init)
        },
        Metric("matriarch_leader", .gauge, "1 on the node that is the Raft leader.") { scrape in
            scrape.report.status.leader == scrape.report.status.node ? 1 : 0
        },
        Metric("matriarch_paused", .gauge, "1 while automatic failover is paused.") {
            scrape in scrape.report.status.paused ? 1 : 0
        },
        Metric("matriarch_voters", .gauge, "Number of voting members.") { scrape in
            Double(scrape.voters.count)
        },
        Metric(
            "matriarch_voters_reachable", .gauge,
            "Number of voting members that are reachable, as seen from this node."
        ) {
            scrape in
            Double(scrape.voters.count(where: \.reachable))
        },
        Metric(
            "matriarch_quorum_margin", .gauge,
            "How many more voting members can fail before the cluster loses quorum; negative when "
                + "quorum is lost."
        ) { scrape in
            let voters = scrape.voters
            guard !voters.isEmpty else { return nil }
            return Double(voters.count(where: \.reachable) - (voters.count / 2 + 1))
        },
        Metric("matriarch_synchronous_standbys", .gauge, "Number of synchronous standbys.") {
            scrape in
            Double(scrape.report.status.synchronous.standbys.count)
        },
        Metric("matriarch_synchronous_needed", .gauge, "Number of standbys that must confirm each commit.") {
            scrape in
            Double(scrape.report.status.synchronous.need)
        },
        Metric(
            "matriarch_expected_failover_seconds", .gauge,
            "How long writes would stop if the primary were lost now; absent if no member would take over."
        ) { scrape in scrape.report.explain?().losses.first?.downtimeSeconds },
        ofMembers("matriarch_member_reachable", "1 for each member that is reachable.") {
            $0.reachable ? 1 : 0
        },
        ofMembers(
            "matriarch_member_serving",
            "1 for each member that accepts writes, is a streaming standby, or is a working witness."
        ) {
            $0.serving ? 1 : 0
        },
        ofMembers("matriarch_member_ready", "1 for each member that passes its readiness checks.") {
            $0.notReady.isEmpty ? 1 : 0
        },
        ofMembers("matriarch_member_lag_bytes", "Replication lag: WAL that the member has not replayed yet.")
        {
            $0.lagBytes.map(Double.init)
        },
        ofMembers("matriarch_member_lag_seconds", "Replication lag: replay delay, measured by the primary.") {
            $0.lagSeconds
        },
        ofMembers(
            "matriarch_member_replay_seconds",
            "Estimated time that a standby needs to replay the WAL it has received."
        ) {
            $0.replaySeconds
        },
    ]

    private static let events = [
        Metric(
            "matriarch_takeovers_total", .counter,
            "Times this node became the writable primary since its agent started.", labels: ["cause"]
        ) { $0.report.takeovers.causeSamples },
        Metric(
            "matriarch_takeover_phase_seconds", .histogram,
            "Duration of each phase of the failovers and switchovers that made this node the primary.",
            labels: ["phase"]
        ) { $0.report.takeovers.phaseSamples },
    ]

    private static let proxy = [
        Metric("matriarch_proxy_sessions", .gauge, "Clients that are connected to this node's proxy.") {
            $0.report.proxy.map { Double($0.sessions) }
        },
        Metric(
            "matriarch_proxy_held", .gauge,
            "Clients that are waiting in the proxy for a server to become available."
        ) {
            $0.report.proxy.map { Double($0.held) }
        },
        Metric("matriarch_proxy_accepted_total", .counter, "Connections accepted since the proxy started.") {
            $0.report.proxy.map { Double($0.accepted) }
        },
        Metric("matriarch_proxy_cut_total", .counter, "Sessions terminated because the primary changed.") {
            $0.report.proxy.map { Double($0.cut) }
        },
        Metric(
            "matriarch_proxy_kept_sessions", .gauge,
            "Client sessions that the proxy is tracking, so that it can move them to a new primary "
                + "without disconnecting them."
        ) {
            $0.report.proxy.map { Double($0.kept) }
        },
        Metric("matriarch_proxy_moved_total", .counter, "Sessions that were moved to a new primary.") {
            $0.report.proxy.map { Double($0.moved) }
        },
        Metric(
            "matriarch_proxy_unmoved_total", .counter,
            "Sessions that could not move to a new primary, by reason.",
            labels: ["reason"]
        ) { scrape in
            (scrape.report.proxy?.ended ?? []).map {
                Sample(labels: [("reason", $0.reason)], value: Double($0.count))
            }
        },
        Metric(
            "matriarch_proxy_refused_total", .counter, "Clients that the proxy refused, by reason.",
            labels: ["reason"]
        ) { scrape in
            (scrape.report.proxy?.refused ?? []).map {
                Sample(labels: [("reason", $0.reason)], value: Double($0.count))
            }
        },
        Metric(
            "matriarch_proxy_bytes_total", .counter, "Bytes that passed through the proxy.",
            labels: ["direction"]
        ) { scrape in
            guard let proxy = scrape.report.proxy else { return [] }
            return [
                Sample(labels: [("direction", "to_server")], value: Double(proxy.bytesToServer)),
                Sample(labels: [("direction", "to_client")], value: Double(proxy.bytesToClient)),
            ]
        },
    ]

    private static let copy = [
        Metric(
            "matriarch_copied_bytes", .gauge,
            "Bytes transferred so far by a running clone or rewind of this node."
        ) {
            $0.report.copied.map { Double($0.bytes) }
        },
        Metric(
            "matriarch_copy_size_bytes", .gauge,
            "Total bytes that the running clone or rewind of this node has to copy."
        ) {
            $0.report.copied.map { Double($0.total) }
        },
    ]

    private static let process = [
        Metric("process_cpu_seconds_total", .counter, "CPU time that the agent has used.") {
            $0.process.cpuSeconds
        },
        Metric("process_resident_memory_bytes", .gauge, "Memory that the agent uses.") {
            $0.process.residentBytes
        },
        Metric("process_open_fds", .gauge, "Files and sockets that the agent has open.") {
            $0.process.openFiles
        },
    ]
}

extension MetricsScrapeInput {
    fileprivate var voters: [StatusReport.MemberStatus] { report.status.members.filter(\.voter) }

    /// The names of the health checks that `/flycheck/…` would report as failing at the time of this scrape.
    fileprivate var failingChecks: [String] {
        guard report.isValid(at: now) else { return HealthChecks.Name.allCases.map(\.rawValue) }
        return report.checks.failing(at: now)
    }
}
