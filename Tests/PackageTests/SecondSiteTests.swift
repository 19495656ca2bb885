import Platform
import TestSupport
import Testing

@testable import Lab

@Suite(
    "A standby cluster under systemd", .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct SecondSiteTests {
    private static let version = SystemdCluster.postgres
    private static let psql = "cd /; runuser -u postgres -- psql -v ON_ERROR_STOP=1 -At"

    @Test("It follows Debian's own cluster, with a tablespace and a role that may only replicate")
    func move() throws {
        try SystemdCluster.with(3) { cluster in
            let (members, source) = (Array(cluster.machines.prefix(2)), cluster.machines[2])
            try makeSource(source)
            let package = try cluster.package()
            for machine in members {
                try machine.take(package)
                try machine.type(
                    """
                    apt install ./matriarch_*.deb
                    install -d -o postgres /srv/fast
                    install -o postgres -m 600 /dev/stdin /etc/matriarch/source.password <<< 'far away'
                    """, within: .seconds(300))
            }
            let settings = try Manual.blocks("standby-clusters", "Create one")[0]
            try cluster.start(members, with: settings.replacing(#/host=\S+/#, with: "host=" + source.address))
            expectRows(1, on: members)

            try members[1].pullPlug()
            try members[1].boot()
            try source.type("\(Self.psql) -c 'insert into spaced values (2)'")
            expectRows(2, on: members)
            members[0].waitFor("matriarch reinit \(members[1].name)")
            expectRows(2, on: members)
            members[0].waitFor("matriarch cluster promote 2>&1 | grep 'still accepts writes'")

            try source.type("\(Self.psql) -c 'insert into spaced values (3)'; systemctl stop 'postgresql@*'")
            try members[1].type("matriarch cluster promote")
            try cluster.waitUntilWhole(2)
            try members[0].type("matriarch switchover")
            try cluster.primary().type("\(Self.psql) -c 'insert into spaced values (4)'")
            expectRows(4, on: members)
        }
    }

    private func makeSource(_ machine: SystemdMachine) throws {
        let main = "/etc/postgresql/\(Self.version)/main"
        try machine.type(
            """
            apt install postgresql-\(Self.version)
            install -d -o postgres /srv/fast
            echo "listen_addresses = '*'" >> \(main)/postgresql.conf
            echo 'host replication replicator samenet scram-sha-256' >> \(main)/pg_hba.conf
            systemctl restart postgresql@\(Self.version)-main
            \(Self.psql) -c "create role replicator login replication password 'far away'" \\
                -c 'revoke connect on database postgres, template1 from public' \\
                -c "create tablespace fast location '/srv/fast'" \\
                -c 'create table spaced tablespace fast as select 1'
            """, within: .seconds(300))
    }

    private func expectRows(_ count: Int, on members: [SystemdMachine]) {
        for machine in members {
            machine.waitFor("\(Self.psql) -c 'select count(*) from spaced' | grep -x \(count)")
        }
    }
}
