/// pg_auto_failover that detects a failure as fast as Matriarch. The last machine is the monitor's.
public final class AutoFailoverCluster: Rival {
    public let machines: BareMachines
    public let agent = "pg_autoctl"
    public var members: [BareMachine] { machines.all.dropLast() }

    private var monitor: BareMachine { machines.all[machines.all.count - 1] }
    private var monitorSession: Session?

    /// Where `scripts/fetch/pg-auto-failover` unpacks Debian's packages.
    private static let place: String = "/var/cache/matriarch-test/pg_auto_failover"
    public static let program: String = place + "/usr/bin/pg_autoctl"
    /// The monitor needs the Postgres that its extension was built for. The members need no extension, so
    /// they run the same Postgres as the members of the other products.
    private static let monitorPostgresBin: String = place + "/usr/lib/postgresql/17/bin"

    /// A primary that is cut off stops after this many seconds, which the monitor's `primary_demote_timeout`
    /// must exceed.
    private static let partitionTimeout = "4"
    /// `primary_demote_timeout` keeps its default of 30 s: pg_auto_failover's manual says that this wait
    /// prevents data loss, so a shorter one would make the count of lost writes unfair.
    private static let monitorSettings = [
        "pgautofailover.health_check_period": "1s", "pgautofailover.health_check_timeout": "1s",
        "pgautofailover.health_check_retry_delay": "500ms",
        "pgautofailover.node_considered_unhealthy_timeout": "4s",
    ]
    private static let memberSettings = ["wal_retrieve_retry_interval": "100ms"]

    /// Makes the first machine the primary and lets the others join.
    public init(on machines: BareMachines) throws {
        self.machines = machines
        try create(["monitor"], on: monitor)
        try until("the monitor runs", within: .seconds(60)) {
            (try? configure(monitor, Self.monitorSettings)) != nil
        }
        let url = "postgres://autoctl_node@\(monitor.address):5432/pg_auto_failover"
        for (index, machine) in members.enumerated() {
            try create(["postgres", "--monitor", url, "--name", machine.name], on: machine)
            // The standbys copy the primary's rules and settings.
            if index > 0 { continue }
            try until("\(machine.name) runs", within: .seconds(60)) {
                (try? configure(machine, Self.memberSettings)) != nil
            }
        }
    }

    private func create(_ words: [String], on machine: BareMachine) throws {
        // The machines share the home directory, /tmp and /run, where its files and the sockets would be.
        for name in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR", "PG_REGRESS_SOCK_DIR", "PGHOST"] {
            machine.export(name, machine.directory)
        }
        machine.export("PGDATA", machine.dataDirectory)
        let postgresBin: String = machine === monitor ? Self.monitorPostgresBin : machine.postgresBin
        try machine.run(
            [Self.program, "create"] + words
                + ["--pgctl", postgresBin + "/pg_ctl", "--pgport", "5432"]
                + ["--hostname", machine.address, "--auth", "trust", "--no-ssl"])
        if machine !== monitor {
            try machine.run(
                Self.program, "config", "set", "timeout.network_partition_timeout",
                Self.partitionTimeout)
        }
        // The unit that `pg_autoctl show systemd` prints has Restart=always.
        let unit = "while :; do \(Self.program) run; echo exited with $?; sleep 0.1; done"
        try machine.serve("/bin/sh", "-c", unit, hasOwnIPC: true)
    }

    /// Admits the laboratory's clients, and changes these settings of Postgres.
    private func configure(_ machine: BareMachine, _ settings: [String: String]) throws {
        let psql = [machine.postgresBin + "/psql", "-d", "postgres", "-c"]
        try machine.run(psql + ["alter role postgres password '\(LabSecrets.operatorPassword)'"])
        for (name, value) in settings { try machine.run(psql + ["alter system set \(name) = '\(value)'"]) }
        try machine.run("sh", "-c", "echo 'host all postgres all scram-sha-256' >> data/pg_hba.conf")
        try machine.run(psql + ["select pg_reload_conf()"])
    }

    /// The monitor takes one member for the primary and the others for healthy secondaries.
    public func isReady(primary: Int) -> Bool {
        let question = """
            select bool_and(reportedstate = goalstate and goalstate in ('primary', 'secondary')
                and health = 1) from pgautofailover.node
            """
        let endpoint = monitor.endpoint.to("pg_auto_failover")
        monitorSession = try? Session.reusing(monitorSession, at: endpoint, within: .seconds(1))
        let answer = try? monitorSession?.value(question, within: .seconds(1))
        if answer == nil { monitorSession = nil }
        return answer == "t"
    }

    public func switchOver(from member: Int) throws {
        try monitor.run(Self.program, "perform", "switchover")
    }
}
