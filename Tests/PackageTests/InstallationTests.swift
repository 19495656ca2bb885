import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab

/// One life of a cluster that somebody installs from packages, in the order of the tests.
@Suite(
    "The package on three machines with systemd", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct InstallationTests {
    private func cluster() throws -> SystemdCluster { try SystemdCluster.shared() }

    /// The numbers of processes that an event must leave alone.
    private struct Lives: Equatable {
        var postmaster: String
        var guardian: String
        var proxy: String

        init(_ machine: SystemdMachine) throws {
            postmaster = try machine.type("head -n 1 /var/lib/matriarch/postgres/postmaster.pid")
            guardian = try machine.property("MainPID", of: "matriarch-guard")
            proxy = try machine.property("MainPID", of: "matriarch-proxy")
        }
    }

    @Test("Following the page on installing on three bare machines gives a cluster", .tags(.installation))
    func install() throws {
        let cluster = try cluster()
        let package = try cluster.package()
        for machine in cluster.machines {
            try machine.take(package)
            for block in try Manual.blocks("install", "On each machine") {
                try machine.type(block, within: .seconds(300))
            }
            #expect(try machine.attempt("systemctl is-active matriarchd").output == "inactive\n")
            #expect(try machine.type("pg_lsclusters --no-header") == "", "Debian's own cluster was made")
        }
        let first = cluster.machines[0]
        for block in try Manual.blocks("install", "The secret") { try first.type(block) }
        let secret = try first.type("cat /etc/matriarch/cluster.secret")
        for machine in cluster.machines {
            if machine !== first {
                let path = "/etc/matriarch/cluster.secret"
                try machine.type("install -o postgres -m 600 /dev/stdin \(path) <<'END'\n\(secret)END")
            }
            let settings = try Manual.blocks("install", "The settings")
            try machine.type("cat > /etc/matriarch/matriarch.conf <<'END'\n\(settings[0])END\n\(settings[1])")
        }
        for machine in cluster.machines {
            for block in try Manual.blocks("install", "Start") { try machine.type(block) }
        }
        try cluster.waitUntilWhole()
        for block in try Manual.blocks("install", "Passwords") {
            #expect(try first.type("echo 'select 6 * 7' | \(block)").contains("42"))
        }
    }

    /// What nobody would miss before the day on which it matters.
    private static let properties = [
        "matriarchd": [
            "StartLimitIntervalUSec=0", "RestartPreventExitStatus=78", "OOMPolicy=continue",
            "OOMScoreAdjust=-900", "LimitRTPRIO=10",
        ],
        "matriarch-guard": [
            "StartLimitIntervalUSec=0", "RestartPreventExitStatus=64 69", "OOMPolicy=continue",
            "OOMScoreAdjust=-1000", "LimitRTPRIO=20", "LimitMEMLOCK=67108864", "TasksMax=infinity",
        ],
        "matriarch-proxy": [
            "StartLimitIntervalUSec=0", "RestartPreventExitStatus=64 69", "SuccessExitStatus=69",
            "OOMScoreAdjust=-800",
        ],
    ]

    @Test(
        "The units hide what they can, and Postgres is no favourite of the OOM killer's", .tags(.installation)
    )
    func hardening() throws {
        let machine = try cluster().machines[0]
        for unit in ["matriarchd", "matriarch-proxy"] {
            let verdict = try machine.type("systemd-analyze security --no-pager \(unit) | tail -n 1")
            let exposure = verdict.split(separator: " ").compactMap { Double($0) }.first
            #expect(exposure.map { $0 <= 3.0 } == true, "\(unit): \(verdict)")
        }
        let postmaster = try machine.type("head -n 1 /var/lib/matriarch/postgres/postmaster.pid")
            .filter { !$0.isNewline }
        func spared(_ process: String) throws -> String {
            try machine.type("cat /proc/\(process)/oom_score_adj").filter { !$0.isNewline }
        }
        // In a container nobody may be spared; then all have 0.
        let guardian = try machine.property("MainPID", of: "matriarch-guard")
        #expect(try ["-1000", "0"].contains(spared(guardian)) && spared(postmaster) == spared(guardian))
        #expect(try spared("$(pgrep -P \(postmaster) | head -n 1)") == "0")
        for (unit, properties) in InstallationTests.properties {
            let names = properties.map { $0.prefix { $0 != "=" } }.joined(separator: ",")
            let told = try machine.type("systemctl show --property=\(names) \(unit)")
            #expect(Set(told.split(separator: "\n").map(String.init)) == Set(properties), "\(unit)")
        }
        #expect(try machine.type("systemctl list-units --failed --no-legend 'matriarch*'") == "")
        #expect(try machine.type("systemctl status matriarchd").contains("Status: \""))
    }

    @Test("Doctor is answered by all agents, and none of them dies of what it looks at", .tags(.installation))
    func doctor() throws {
        struct Found: Decodable { let node: String, subject: String }
        let machines = try cluster().machines
        let agents = try machines.map { try $0.property("MainPID", of: "matriarchd") }
        let told = try machines[0].attempt("matriarch doctor --json").output
        let findings = try JSONDecoder().decode([Found].self, from: Data(told.utf8))
        #expect(Set(findings.map(\.node)) == Set(machines.map(\.name)), "\(told)")
        #expect(!findings.contains { ["agent", "doctor", "limits"].contains($0.subject) }, "\(told)")
        #expect(try machines.map { try $0.property("MainPID", of: "matriarchd") } == agents)
    }

    /// `checks` exits with 1 on a busy machine, by the check of its load.
    @Test("Every proof of readiness passes inside the units' sandbox", .tags(.installation))
    func readiness() throws {
        let machine = try cluster().machines[0]
        var told = ""
        for line in try Manual.blocks("readiness", "Readiness").flatMap({ $0.split(separator: "\n") }) {
            told += try machine.attempt(String(line)).output
        }
        for name in ["login", "tls", "libraries", "programs", "start", "space", "proxy", "replication"] {
            #expect(told.contains(try Regex("pg3 +readiness +\(name) +passing")), "\(told)")
        }
        #expect(told.contains(#/Ready +yes/#), "\(told)")
    }

    @Test("The journal finds events by their fields", .tags(.installation))
    func journal() throws {
        #expect(try cluster().primary().type("journalctl --quiet MATRIARCH_EVENT=open") != "")
    }

    @Test("What a guard leaves behind when it crashes is ended, and the next one starts Postgres")
    func orphans() throws {
        let cluster = try cluster()
        let machine = try cluster.standby()
        let old = try Lives(machine)
        // One that stands still does not notice that its postmaster is gone.
        let orphan = try machine.type("pgrep --oldest -P \(old.postmaster)").filter(\.isNumber)
        try machine.type("kill -STOP \(orphan); kill -KILL \(old.guardian)")
        waitUntil("the orphan is gone and Postgres is back", every: .milliseconds(300)) {
            (try? machine.attempt("test ! -e /proc/\(orphan) && pg_isready -h localhost -p 5433").status) == 0
        }
        try cluster.waitUntilWhole()
        #expect(try Lives(machine).proxy == old.proxy)
    }

    @Test("Following the pages on configuring, switching over and trouble gives what they say")
    func everyday() throws {
        let cluster = try cluster()
        let machine = cluster.machines[0]
        let sections = [
            ("parameters", "Set a parameter on all members"), ("parameters", "Keep the settings in a file"),
            ("services", "Changing settings"),
        ]
        for (page, heading) in sections {
            for block in try Manual.blocks(page, heading) { try machine.type(block) }
        }
        for line in try Manual.blocks("switchover", "By command").flatMap({ $0.split(separator: "\n") }) {
            // Handing over to whom has the role already is refused, and rightly.
            if line.contains("--to pg2"), try cluster.primary().name == "pg2" {
                try machine.type("matriarch switchover --to pg3")
                try cluster.waitUntilWhole()
            }
            try machine.type(String(line))
            try cluster.waitUntilWhole()
        }
        let before = try cluster.primary()
        for block in try Manual.blocks("switchover", "By signal") { try before.type(block) }
        cluster.waitForSuccessor(of: before)
        try cluster.waitUntilWhole()
    }

    @Test("Following the page on users and databases creates them, and in the end drops them")
    func accounts() throws {
        let machine = try cluster().standby()
        for block in try Manual.blocks("databases", "An application") { try machine.typeAndConfirm(block) }
        let blocks = try Manual.blocks("databases", "Other users and databases")
        #expect(try machine.type(blocks[0]).contains("wiki"))
        for block in blocks.dropFirst() { try machine.typeAndConfirm(block) }
        let left = try machine.type("matriarch user list; matriarch database list")
        #expect(!left.contains("anna") && !left.contains("shop"), "\(left)")
    }

    @Test(
        "Following the page on security gives rules, verified TLS and new secrets, inside the units' sandbox",
        .tags(.installation))
    func security() throws {
        let cluster = try cluster()
        let machine = try cluster.standby()
        func secrets() throws -> Set<String> {
            Set(try cluster.machines.map { try $0.type("sha256sum /etc/matriarch/cluster.secret") })
        }
        let before = try secrets()
        let login =
            "PGPASSWORD=$(cat /var/lib/matriarch/state/operator_password) psql -Atc 'select 42' "
            + "'host=db.example.com hostaddr=\(machine.address) user=postgres sslmode=verify-full "
            + "sslrootcert=root.crt'"
        for heading in ["Who may log in", "TLS"] {
            for block in try Manual.blocks("security", heading) { try machine.type(block) }
        }
        #expect(try machine.attempt(login + " 2>&1").output.contains("pg_hba.conf rejects"))
        try machine.type("sed -i 's,10.0.9.0/24,\(machine.address)/32,' rules.conf")
        try machine.type("matriarch access set --yes rules.conf")
        #expect(try machine.type(login) == "42\n")
        for block in try Manual.blocks("security", "Rotate the secret and the passwords") {
            try machine.type(block)
        }
        #expect(try machine.type(login) == "42\n")
        waitUntil("all have one new secret in their files") {
            (try? secrets()).map { $0.count == 1 && $0 != before } ?? false
        }
        try machine.type("matriarch access reset --yes")
        try cluster.waitUntilWhole()
    }

    @Test("Following the page on backups brings back a table that was dropped")
    func backup() throws {
        let cluster = try cluster()
        let (primary, standby) = (try cluster.primary(), try cluster.standby())
        for heading in ["Set backups up", "Take and list backups", "Test a restore"] {
            for block in try Manual.blocks("backup", heading) {
                try standby.type(block, within: .seconds(120))
            }
        }
        _ = try ask(primary, "create table treasure as select 42 as number")
        let moment = try ask(primary, "select clock_timestamp()").filter { !$0.isNewline }
        _ = try ask(primary, "drop table treasure")
        for block in try Manual.blocks("backup", "Point-in-time recovery") {
            try standby.type(block.replacing("2026-12-18 14:00", with: moment), within: .seconds(120))
        }
        #expect(try ask(primary, "select number from treasure") == "42\n")
    }

    @Test("Following that page further brings back everything, in a new cluster of the same machines")
    func restoration() throws {
        let cluster = try cluster()
        let machine = try cluster.standby()
        // This archives the table that came back.
        try machine.type("matriarch backup verify", within: .seconds(120))
        let blocks = try Manual.blocks("backup", "Restore the whole cluster")
        for member in cluster.machines { try member.type(blocks[0]) }
        try machine.type(blocks[1], within: .seconds(120))
        waitUntil("a cluster begins with it", every: .milliseconds(300)) {
            (try? cluster.primary().name) == machine.name
        }
        try machine.type("sed -i '/^bootstrap_expect = 1$/d' /etc/matriarch/matriarch.conf")
        for other in cluster.machines where other !== machine { try other.type("systemctl start matriarchd") }
        try cluster.waitUntilWhole()
        #expect(try ask(machine, "select number from treasure") == "42\n")
    }

    private func ask(_ machine: SystemdMachine, _ text: String) throws -> String {
        let password = "PGPASSWORD=$(cat /var/lib/matriarch/state/operator_password)"
        return try machine.type(
            "\(password) psql -h localhost -p 5432 -U postgres -Atc \"\(text)\" postgres")
    }

    @Test("A killed agent and a frozen one come back; Postgres, guard and proxy do not notice")
    func agents() throws {
        let cluster = try cluster()
        let primary = try cluster.primary()
        for (machine, signal) in [(primary, "KILL"), (try cluster.standby(), "STOP")] {
            let lives = try Lives(machine)
            let agent = try machine.property("MainPID", of: "matriarchd")
            try machine.type("kill -\(signal) \(agent)")
            waitUntil("\(machine.name) has another agent", within: .seconds(60), every: .milliseconds(300)) {
                let now = try? machine.property("MainPID", of: "matriarchd")
                return now != nil && now != "0" && now != agent
            }
            try cluster.waitUntilWhole()
            #expect(try Lives(machine) == lives)
        }
        #expect(try cluster.primary().name == primary.name)
    }

    @Test("A primary is suspended until systemd has replaced the other agents", .tags(.installation))
    func suspension() throws {
        let cluster = try cluster()
        let primary = try cluster.primary()
        primary.waitFor("matriarch config show | grep -E 'synchronous_mode\\W+quorum'")
        let (lives, others) = (try Lives(primary), cluster.machines.filter { $0.name != primary.name })
        for other in others { try other.type("systemctl kill --kill-whom=main -s STOP matriarchd") }
        primary.waitFor("journalctl --quiet MATRIARCH_EVENT=woken | grep -q .")
        try cluster.waitUntilWhole()
        #expect(try Lives(primary) == lives)
    }

    @Test(
        "A primary whose machine loses its power is replaced, and joins again when it is back",
        .tags(.installation))
    func power() throws {
        let cluster = try cluster()
        let lost = try cluster.primary()
        try lost.pullPlug()
        cluster.waitForSuccessor(of: lost)
        try cluster.waitUntilWhole(2)
        try lost.boot()
        try cluster.waitUntilWhole()
    }

    @Test("An upgrade under load, and the way back: Postgres, the primary and its own sessions go on")
    func upgrade() throws {
        let cluster = try cluster()
        let primary = try cluster.primary()
        let bench =
            "/usr/lib/postgresql/\(SystemdCluster.postgres)/bin/pgbench -h localhost -p 5432 -U postgres"
        let password = "PGPASSWORD=$(cat /var/lib/matriarch/state/operator_password)"
        try primary.type("\(password) \(bench) -i -q postgres")
        try primary.type(
            "systemd-run -q --unit=load --setenv=\(password) \(bench) -n -c 2 -T 1000 postgres")
        let lives = try cluster.machines.map(Lives.init)
        for version in ["99", "98"] {
            let package = try cluster.package(version: version)
            for machine in cluster.machines {
                try machine.type("rm -f matriarch_*.deb")
                try machine.take(package)
                let typed = try Manual.blocks("upgrade", "Matriarch")[0]
                let back =
                    version == "98" ? typed.replacing("install", with: "install --allow-downgrades") : typed
                try machine.type(back)
                let agent = try machine.property("MainPID", of: "matriarchd")
                #expect(!(try machine.type("readlink /proc/\(agent)/exe").contains("deleted")))
                let proxy = try machine.property("MainPID", of: "matriarch-proxy")
                waitUntil("the proxy has become its new program", every: .milliseconds(300)) {
                    (try? machine.attempt("readlink /proc/\(proxy)/exe").output.contains("deleted")) == false
                }
            }
        }
        try cluster.waitUntilWhole()
        #expect(try cluster.machines.map(Lives.init) == lives)
        #expect(try cluster.primary().name == primary.name)
        #expect(try primary.attempt("systemctl is-active load").output == "active\n")
        let complaints = try primary.attempt("journalctl -u load | grep -i -e error -e aborted -e fatal")
        #expect(complaints.output == "")
        try primary.type("systemctl stop load")
    }

    @Test("Following the page on kept sessions lets them live through an upgrade and a switchover")
    func keptSessions() throws {
        let cluster = try cluster()
        let home = try cluster.standby()
        try home.type(try Manual.blocks("sessions", "Turn it on")[0])
        let password = "PGPASSWORD=$(cat /var/lib/matriarch/state/operator_password)"
        let bench = "/usr/lib/postgresql/\(SystemdCluster.postgres)/bin/pgbench -h localhost -U postgres"
        try home.type("\(password) \(bench) -i -q postgres")
        let load = "\(bench) -n -M prepared -R 50 -c 2 -T 1000 postgres"
        try home.type("systemd-run -q --unit=kept --setenv=\(password) \(load)")
        home.waitFor("matriarch switchover --dry-run | grep -q 'move to the new primary: 2'")
        try home.type("rm -f matriarch_*.deb")
        try home.take(try cluster.package(version: "97"))
        try home.type("apt-get install -y --allow-downgrades ./matriarch_*.deb")
        home.waitFor("grep -qx matriarch-tls /proc/*/comm")
        try home.type("matriarch switchover")
        home.waitFor("matriarch events | grep -q '2 moved to the new primary'")
        #expect(try home.attempt("journalctl -u kept | grep -i -e error -e aborted -e fatal").output == "")
        try home.type("systemctl is-active kept && systemctl stop kept")
        home.waitFor("! grep -qx matriarch-tls /proc/*/comm")
        try home.type("matriarch config set proxy_sessions=close")
        try cluster.waitUntilWhole()
    }

    @Test("A restart of the node brings in the new guard; a stop ends all in order")
    func stopping() throws {
        let cluster = try cluster()
        // After an upgrade, and the load that has just ended, the proof that writes work may be a moment old.
        try cluster.waitUntilWhole()
        let machine = try cluster.standby()
        let old = try Lives(machine)
        try machine.type("systemctl restart matriarchd")
        try cluster.waitUntilWhole()
        let new = try Lives(machine)
        #expect(new.guardian != old.guardian)
        #expect(!(try machine.type("readlink /proc/\(new.guardian)/exe").contains("deleted")))
        try machine.type("systemctl stop matriarchd")
        for unit in ["matriarch-guard", "matriarch-proxy"] {
            waitUntil("\(unit) has ended, too", every: .milliseconds(300)) {
                (try? machine.attempt("systemctl is-active \(unit)").output) == "inactive\n"
            }
        }
        #expect(try machine.attempt("pgrep -u postgres").output == "")
        try machine.type("systemctl start matriarchd")
        try cluster.waitUntilWhole()
        for block in try Manual.blocks("upgrade", "PostgreSQL, a minor version") { try machine.type(block) }
        try cluster.waitUntilWhole()
    }

    @Test("Following the page on a major upgrade gives the new version, inside the units' sandbox")
    func majorUpgrade() throws {
        let cluster = try cluster()
        let programs = Files.directory(of: try PostgresInstallation.installed(18).bin)
        for machine in cluster.machines {
            try machine.take(directory: programs)
            try machine.type("test -e /usr/lib/postgresql/18 || ln -s \(programs) /usr/lib/postgresql/18")
        }
        let standby = try cluster.standby()
        for block in try Manual.blocks("upgrade", "PostgreSQL, a major version") {
            try standby.typeAndConfirm(block, within: .seconds(400))
        }
        try cluster.waitUntilWhole()
        try standby.type("systemctl restart matriarchd")
        try cluster.waitUntilWhole()
        for machine in cluster.machines {
            #expect(try machine.type("cat /var/lib/matriarch/postgres/PG_VERSION") == "18\n")
            #expect(try machine.attempt("systemctl --failed --no-legend 'matriarch*'").output == "")
        }
        #expect(try ask(cluster.primary(), "select number from treasure") == "42\n")
    }

    @Test("A node that is removed stops its Postgres and keeps its data until somebody says otherwise")
    func removal() throws {
        let cluster = try cluster()
        let (primary, machine) = (try cluster.primary(), try cluster.standby())
        try primary.type("matriarch member remove --yes \(machine.name)")
        let told = try Manual.blocks("install", "Remove").map { try machine.type("exec 2>&1\n\($0)") }
        #expect(told.joined().contains("matriarch: stopping this node"), "\(told)")
        #expect(try machine.attempt("pgrep -u postgres").output == "")
        try machine.type("apt purge matriarch")
        try machine.type("test -s /var/lib/matriarch/postgres/PG_VERSION")
        try machine.type(
            """
            apt install ./matriarch_*.deb
            echo 'matriarch matriarch/purge-data boolean true' | debconf-set-selections
            apt purge matriarch
            test ! -e /var/lib/matriarch && test ! -e /etc/matriarch
            """)
        try cluster.waitUntilWhole(2)
    }

    @Test("Debian's own cluster is left alone until somebody takes it over, and can be released again")
    func adoption() throws {
        let machine = try #require(
            try cluster().machines.first { try $0.attempt("test -e /etc/matriarch").status != 0 })
        try machine.type(
            """
            pg_createcluster \(SystemdCluster.postgres) main --start
            runuser -u postgres -- psql -c 'create table treasure as select 42 as number'
            apt install ./matriarch_*.deb
            matriarch secret create --output /etc/matriarch/cluster.secret
            chown postgres: /etc/matriarch/cluster.secret
            cat > /etc/matriarch/matriarch.conf <<'END'
            cluster_name = 'estate'
            peers = '\(machine.address)'
            cluster_secret_file = '/etc/matriarch/cluster.secret'
            bootstrap_expect = 1
            END
            """)
        #expect(try machine.type("pg_lsclusters --no-header").contains("online"))
        for block in try Manual.blocks("migrate", "3. Adopt the primary") {
            try machine.type(block)
        }
        let password = "PGPASSWORD=$(cat /var/lib/matriarch/state/operator_password)"
        let question = "psql -h localhost -p 5432 -U postgres -Atc 'select number from treasure'"
        func waitUntilServed(_ how: String) {
            waitUntil("it is served \(how)", within: .seconds(60), every: .milliseconds(300)) {
                (try? machine.attempt("\(password) \(question)").output) == "42\n"
            }
        }
        waitUntilServed("through our port")

        try machine.type("matriarch release --yes")
        waitUntil("our processes are gone", within: .seconds(30), every: .milliseconds(300)) {
            (try? machine.attempt("pgrep -u postgres").output) == ""
        }
        #expect(try machine.attempt("systemctl --failed --no-legend 'matriarch*'").output == "")
        let data = "/var/lib/matriarch/postgres"
        let program = "/usr/lib/postgresql/\(SystemdCluster.postgres)/bin/pg_ctl"
        try machine.type("cd / && runuser -u postgres -- \(program) -D \(data) -l \(data).log start")
        waitUntilServed("by a plain Postgres")
        let postmaster = try machine.type("head -1 \(data)/postmaster.pid")
        #expect(try machine.attempt("systemctl start matriarchd").status != 0)
        #expect(try machine.type("head -1 \(data)/postmaster.pid") == postmaster)

        try machine.type("matriarch adopt --stop \(data) && systemctl start matriarchd")
        waitUntilServed("through our port again")
        try machine.type("matriarch status --check")
        try SystemdCluster.clear()
    }
}

extension Trait where Self == ConditionTrait {
    static var requiresMachines: Self {
        .enabled(
            if: SystemdCluster.areThere,
            "needs debootstrap, a cgroup2 that root may write to and, the first time, a Debian mirror")
    }
}
