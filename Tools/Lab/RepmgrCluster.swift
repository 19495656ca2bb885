/// repmgr with its daemon on each machine. Nothing starts Postgres again but the machine's start, as in
/// Debian.
public final class RepmgrCluster: Rival {
    public struct Settings {
        public var monitorInterval = 2
        public var reconnectAttempts = 6
        public var reconnectInterval = 10
        public var needsConsensus = false
        /// Runs an SSH server on each machine, which `switchOver` needs.
        public var hasSSH = false

        /// As repmgr comes.
        public init() {}

        /// A failover begins three seconds after the primary is gone.
        public static var quick: Settings {
            var settings = Settings()
            (settings.monitorInterval, settings.reconnectAttempts, settings.reconnectInterval) = (1, 3, 1)
            settings.needsConsensus = true
            return settings
        }
    }

    public let machines: BareMachines
    public let agent = "repmgrd"

    /// Makes the first machine the primary and the others its standbys, and starts repmgrd on all.
    public init(_ settings: Settings, on machines: BareMachines) throws {
        self.machines = machines
        let template = try Checkout.read("benchmarks/compare/repmgr.conf")
        for (index, machine) in machines.all.enumerated() {
            try machine.write(
                template,
                [
                    "NUMBER": "\(index + 1)", "NAME": machine.name, "ADDRESS": machine.address,
                    "DIRECTORY": machine.directory, "BIN": machine.postgresBin,
                    "INTERVAL": "\(settings.monitorInterval)", "ATTEMPTS": "\(settings.reconnectAttempts)",
                    "PAUSE": "\(settings.reconnectInterval)", "CONSENSUS": "\(settings.needsConsensus)",
                ], to: "repmgr.conf")
            if index == 0 { try found(on: machine) } else { try clone(to: machine) }
        }
        for machine in machines.all {
            // repmgrd exits if its Postgres takes no connections yet.
            try machine.serve(
                machine.postgresBin + "/repmgrd", "-f", machine.directory + "/repmgr.conf",
                "--daemonize=false", after: "\(machine.postgresBin)/pg_isready -q -h \"$PWD\"")
        }
        if settings.hasSSH { try startSSH() }
    }

    private func startSSH() throws {
        let first = machines.all[0]
        try first.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
        for machine in machines.all {
            if machine !== first {
                try machine.run("cp", "-p", first.directory + "/key", first.directory + "/key.pub", ".")
            }
            try machine.write(
                try Checkout.read("benchmarks/compare/sshd_config"),
                ["ADDRESS": machine.address, "DIRECTORY": machine.directory], to: "sshd_config")
            try machine.serve("/usr/sbin/sshd", "-D", "-e", "-f", machine.directory + "/sshd_config")
        }
    }

    private func found(on machine: BareMachine) throws {
        let bin = machine.postgresBin
        try machine.write(LabSecrets.operatorPassword, [:], to: "password")
        try machine.run(
            bin + "/initdb", "-D", "data", "-U", "postgres", "-A", "trust", "--pwfile", "password", "-k")
        try machine.write(
            try Checkout.read("benchmarks/compare/postgresql.conf"), ["DIRECTORY": machine.directory],
            to: "data/postgresql.conf")
        let hba = [
            "local all all trust", "host all,replication repmgr 10.77.0.0/24 trust",
            "host all all all scram-sha-256",
        ]
        try machine.write(hba.joined(separator: "\n") + "\n", [:], to: "data/pg_hba.conf")
        try start(machine)
        for statement in ["create role repmgr superuser login", "create database repmgr owner repmgr"] {
            try machine.run(bin + "/psql", "-h", machine.directory, "-U", "postgres", "-c", statement)
        }
        try repmgr(machine, "primary", "register")
    }

    private func clone(to machine: BareMachine) throws {
        let source = machines.all[0].address
        try repmgr(
            machine, "-h", source, "-U", "repmgr", "-d", "repmgr", "standby", "clone", "--fast-checkpoint")
        try machine.write(
            try Checkout.read("benchmarks/compare/postgresql.conf"), ["DIRECTORY": machine.directory],
            to: "data/postgresql.conf")
        try start(machine)
        try repmgr(machine, "standby", "register", "--wait-sync=60")
    }

    private func start(_ machine: BareMachine) throws {
        try machine.serve(machine.postgresBin + "/postgres", "-D", "data")
        let isReady = [machine.postgresBin + "/pg_isready", "-h", machine.directory]
        try until("\(machine.name) takes connections", within: .seconds(60)) {
            (try? machine.run(isReady)) != nil
        }
    }

    private func repmgr(_ machine: BareMachine, _ words: String...) throws {
        try machine.run(
            [machine.postgresBin + "/repmgr", "-f", machine.directory + "/repmgr.conf"] + words)
    }

    public func switchOver(from member: Int) throws {
        let successor = machines.all[(member + 1) % machines.all.count]
        try repmgr(successor, "standby", "switchover", "--siblings-follow")
    }
}
