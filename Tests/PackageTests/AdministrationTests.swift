import Platform
import TestSupport
import Testing

@testable import Lab

@Suite(
    "What an administrator expects of a machine", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct AdministrationTests {
    private static let postgres = SystemdCluster.postgres
    private static let postmaster = "$(head -n 1 /var/lib/matriarch/postgres/postmaster.pid)"

    @Test("A drop-in counts after a restart, a host name follows its address, and autoremove spares Postgres")
    func life() throws {
        try SystemdCluster.with(1) { cluster in
            let machine = cluster.machines[0]
            try cluster.install()
            try machine.type(
                """
                mkdir /etc/systemd/system/matriarch-guard.service.d && cd $_
                printf '[Service]\\nLimitNOFILE=4321\\n' > files.conf
                systemctl daemon-reload
                systemctl restart matriarchd
                """)
            machine.waitFor("grep -q 'open files *4321' /proc/\(Self.postmaster)/limits")
            try cluster.waitUntilWhole(1)
            try expectHostNames(on: machine)

            try machine.type(
                """
                matriarch release --yes
                data=/var/lib/matriarch/postgres bin=/usr/lib/postgresql/\(Self.postgres)/bin
                cd / && runuser -u postgres -- $bin/pg_ctl -D $data -l $data.log start
                """)
            for verb in ["remove", "purge"] {
                let told = try machine.type("apt \(verb) matriarch; apt autoremove", within: .seconds(300))
                #expect(told.contains("Removing libmicrohttpd") == (verb == "remove"), "\(told)")
                try machine.type("pgbackrest version; su - postgres -c 'psql -c select'")
                try machine.type("test -x /usr/lib/postgresql/\(Self.postgres)/bin/postgres")
            }
        }
    }

    private func expectHostNames(on machine: SystemdMachine) throws {
        let login = "psql -w -h \(machine.address) -U postgres -c select"
        let told = try machine.type(
            """
            echo '10.77.0.200 app.example' >> /etc/hosts
            printf 'local all all peer\\nhost all all app.example trust\\nhost all all other trust\\n' > rules
            sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
            matriarch access set --yes rules 2>&1
            """)
        #expect(
            told.contains("other matches no client") && !told.contains("app.example matches no"), "\(told)")
        #expect(try machine.attempt("matriarch doctor").output.contains("other matches no client"))
        #expect(try machine.attempt(login).error.contains("pg_hba.conf"))
        try machine.type("sed -i 's/10.77.0.200/\(machine.address)/' /etc/hosts")
        machine.waitFor(login)
        try machine.type("sed -i /app.example/d /etc/hosts")
        machine.waitFor("\(login) 2>&1 | grep pg_hba.conf")
    }

    @Test("After `adopt` of rules with localhost, the jobs of pg_cron go on over the local socket")
    func jobs() throws {
        try SystemdCluster.with(1) { cluster in
            let machine = cluster.machines[0]
            try machine.take(try cluster.package())
            let (main, psql) = ("postgresql/\(Self.postgres)/main", "runuser -u postgres -- psql -At")
            try machine.type(
                """
                apt install ./matriarch_*.deb postgresql-\(Self.postgres)-cron
                cd /
                pg_createcluster \(Self.postgres) main -o shared_preload_libraries=pg_cron \\
                    -o cron.host=/var/run/postgresql
                echo 'host all all localhost scram-sha-256' >> /etc/\(main)/pg_hba.conf
                pg_ctlcluster \(Self.postgres) main start
                \(psql) -c 'create extension pg_cron' -c 'create table runs (port text)' \\
                    -c "select cron.schedule('* * * * *', 'insert into runs select ' ||
                        'current_setting(''port'')')"
                printf '%s\\n' "bootstrap_expect = 1" > /etc/matriarch/matriarch.conf
                matriarch adopt --stop /var/lib/\(main)
                systemctl start matriarchd
                """, within: .seconds(300))
            machine.waitFor("\(psql) -c 'table runs' | grep 5433")
        }
    }

    @Test(
        "The RPM has the files of the Debian package, and is installed, upgraded and removed",
        .requiresTools("rpmbuild"))
    func rpm() throws {
        try SystemdCluster.with(1) { cluster in
            let (machine, room) = (cluster.machines[0], cluster.claim.directory)
            for version in ["98", "99"] {
                try machine.take(try SystemdCluster.package(into: room, version: version, format: "rpm"))
            }
            try machine.take(try cluster.package())
            // rpm knows nothing of what dpkg has installed.
            try machine.type(
                """
                apt install rpm libmicrohttpd12 libyaml-0-2 postgresql-\(Self.postgres)
                pg_dropcluster --stop \(Self.postgres) main
                rpm --install --nodeps matriarch-98-*.rpm
                """, within: .seconds(300))
            let missing = try machine.type(
                """
                dpkg-deb --fsys-tarfile matriarch_*.deb | tar t | grep -v '/$' |
                    sed 's|^./lib|/usr/lib|; s|^[.]||' | grep -vxFf <(rpm -ql matriarch)
                """)
            #expect(
                missing.split(separator: "\n").map { $0.split(separator: "/")[...2].joined(separator: "/") }
                    .sorted()
                    == ["etc/needrestart/conf.d", "usr/share/doc", "usr/share/lintian"], "\(missing)")
            #expect(try machine.type("rpm -q --requires matriarch").contains("libpq.so.5"))
            try cluster.start()
            let (agent, before) = (
                try machine.property("MainPID", of: "matriarchd"), try machine.type("echo \(Self.postmaster)")
            )
            try machine.type("rpm --upgrade --nodeps matriarch-99-*.rpm")
            #expect(try machine.type("readlink /proc/\(agent)/exe") == "/usr/bin/matriarchd\n")
            try cluster.waitUntilWhole(1)
            #expect(try machine.type("echo \(Self.postmaster)") == before)

            try machine.type("rpm --erase matriarch")
            machine.waitFor("! pgrep -u postgres")
            try machine.type(
                "test -s /var/lib/matriarch/postgres/PG_VERSION; grep peers /etc/matriarch/*.rpmsave")
            try machine.type("test ! -e /usr/bin/matriarchd; test ! -e /usr/libexec/matriarch")
        }
    }

    @Test(
        "apt finds all packages that building and testing need",
        arguments: ["clients", "drivers", "rivals", "qemu", "rpm", "ansible"])
    func dependencies(_ part: String) throws {
        try SystemdCluster.with(1) { cluster in
            let machine = cluster.machines[0]
            try machine.take(SourceTree.root + "/scripts/dependencies")
            let told = try machine.type(
                """
                printf '#!/bin/sh\\n[ "$2" = update ] || exec /usr/bin/apt-get --simulate "$@"\\n' > apt-get
                printf '#!/bin/sh\\n' > update-rc.d
                chmod +x apt-get update-rc.d
                PATH=/root:$PATH sh dependencies \(part)
                """)
            #expect(told.contains("Inst postgresql-\(Self.postgres) "), "\(told)")
        }
    }
}
