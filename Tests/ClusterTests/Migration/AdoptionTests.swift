import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Adopting a primary and its standbys", .serialized, .requiresPostgres, .requiresCluster)
    struct AdoptionTests {
        @Test("Settings and logins change only as --check says, and no standby is cloned")
        func keepsEverything() throws {
            let cluster = try Cluster.forAdoption(joiners: 2)
            defer { _ = try? cluster.destroy() }
            let primary = OldPostgres(on: cluster.nodes[0])
            let standbys = [
                OldPostgres(on: cluster.spares[0], isInPlace: true), OldPostgres(on: cluster.spares[1]),
            ]
            let all = [primary] + standbys
            try furnish(primary, standbys)
            let logins = try all.map { try self.logins(at: $0.node.entrance, cluster) }
            let remote = cluster.network == nil ? "+" : "-"
            #expect(logins == Array(repeating: "-+-++\(remote)", count: 3))
            #expect(try mappedUser(on: primary, at: "") == "clerk\n")
            let inodes = try all.map { try $0.inode() }
            let before = try all.map { try OldPostgres.settings(at: $0.node.entrance) }
            let reports = try all.map { try $0.adopt("--check") }
            #expect(reports.map(\.status) == [0, 0, 0], "\(reports.map(\.report.obstacles))")
            #expect(
                reports[0].report.lines.contains {
                    $0.contains("commits currently wait for synchronous standbys")
                })
            #expect(reports[0].report.lines.contains { $0.contains("/etc/server.crt (ssl_cert_file)") })
            #expect(reports[1].report.lines.contains { $0.contains("its own pg_hba.conf") })
            #expect(!"\(reports)".contains("secret"))

            try primary.handOver()
            try cluster.untilWhole([primary])
            try Session(primary.node.entrance, within: Arena.timeout).run("create table later ()")
            for standby in standbys {
                try cluster.until("the old standby replays through the proxy", within: Arena.timeout) {
                    try standby.sql("select to_regclass('later')") == "later"
                }
            }
            for standby in standbys { try standby.handOver() }
            try cluster.untilWhole(all)
            try cluster.until("commits wait for both standbys", within: Arena.timeout) {
                try primary.node.view().synchronous.standbys.count == 2
            }
            for (index, old) in all.enumerated() {
                let after = try OldPostgres.settings(at: old.node.database)
                OldPostgres.expect(reports[index].report, before: before[index], after: after)
                for (name, value) in Self.kept {
                    #expect(after[name] == value, "\(name) on \(old.node.name)")
                }
                #expect(try self.logins(at: old.node.entrance, cluster) == logins[index])
                #expect(try self.logins(at: old.node.database, cluster) == logins[index])
                #expect(try mappedUser(on: old, at: "-h \(old.node.runtimeDirectory) -p 5433") == "clerk\n")
                #expect(try old.inode(in: old.node.dataDirectory) == inodes[index])
            }
            let slots = "select count(*) from pg_replication_slots where slot_name like 'own%'"
            #expect(try Session(primary.node.entrance, within: Arena.timeout).value(slots) == "21")
        }

        @Test("A directory of settings can be adopted, but not with SNI's file left behind in it")
        func hostsFile() throws {
            let cluster = try Cluster.forAdoption(joiners: 0)
            defer { _ = try? cluster.destroy() }
            let old = OldPostgres(on: cluster.nodes[0])
            let etc = old.node.directory + "/etc"
            func obstacles(with line: String) throws -> [String] {
                try old.shell("echo \"\(line)\" >> \(etc)/postgresql.conf")
                return try old.adopt("--check").report.obstacles
            }
            try old.create()
            try old.shell(
                """
                mkdir \(etc); mv $PGDATA/pg_*.conf $PGDATA/postgresql.conf \(etc)
                echo "data_directory = '$PGDATA'" >> \(etc)/postgresql.conf
                pg_ctl -w -l old.log -D \(etc) -o "-h '' -k $PGHOST" start
                """)
            try old.stop()
            #expect(try obstacles(with: "") == [])
            guard ChosenPostgres.major >= 19 else { return }
            let found = try obstacles(with: "ssl_sni = on")
            #expect(found.count == 1 && "\(found)".contains("\(etc)/pg_hosts.conf"), "\(found)")
            #expect(try obstacles(with: "hosts_file = '\(etc)/pg_hosts.conf'") == [])
        }

        private static let kept = [
            "archive_mode": "on", "log_statement": "ddl", "work_mem": "7168", "wal_keep_size": "2048",
            "max_wal_senders": "30", "superuser_reserved_connections": "8", "max_slot_wal_keep_size": "81920",
            "lock_timeout": "77000", "max_connections": "55", "tcp_keepalives_idle": "90",
        ]

        /// The primary has Debian's layout, and all get options as Patroni gives them.
        private func furnish(_ primary: OldPostgres, _ standbys: [OldPostgres]) throws {
            let etc = primary.node.directory + "/etc"
            try primary.create()
            try primary.shell(Self.files(in: etc))
            let options = "--max_connections=55 -c max-wal-senders=30"
            try primary.start("-c config_file=\(etc)/postgresql.conf \(options)")
            try primary.sql(
                """
                alter role postgres password '\(primary.node.entrance.password)';
                create role intern login password 'secret';
                create role careful login password 'secret';
                create role near login;
                create role copier login replication password 'secret';
                set password_encryption = md5;
                create role clerk login password 'secret';
                select pg_create_physical_replication_slot('own' || n) from generate_series(1, 21) n;
                alter system set lock_timeout = '77s';
                alter system set wal_keep_size = '2GB';
                alter system set max_connections = 44;
                alter system set synchronous_standby_names = 'ANY 1 (old_pg2, old_pg3)';
                select pg_reload_conf();
                """)
            for standby in standbys {
                try standby.clone(primary, as: "copier")
                try standby.shell(
                    """
                    echo "include '\(etc)/shared.conf'" > $PGDATA/postgresql.conf
                    cp \(etc)/pg_hba.conf \(etc)/pg_ident.conf \(etc)/interns $PGDATA
                    """)
                try standby.start(options)
            }
        }

        private static func files(in etc: String) -> String {
            """
            mkdir -p etc/conf.d/more; rm $PGDATA/postgresql.conf $PGDATA/pg_hba.conf $PGDATA/pg_ident.conf
            cd etc
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=old \\
                -keyout server.key -out server.crt
            chmod 600 server.key
            cat > postgresql.conf <<END
            data_directory = '$PGDATA'
            hba_file = '\(etc)/pg_hba.conf'
            ident_file = '\(etc)/pg_ident.conf'
            external_pid_file = '\(etc)/pid'
            include 'shared.conf'
            END
            cat > shared.conf <<'END'
            shared_buffers = 16MB
            work_mem = 1MB
            ssl = on
            ssl_cert_file = '\(etc)/server.crt'
            ssl_key_file = '\(etc)/server.key'
            max_replication_slots = 25
            superuser_reserved_connections = 8
            max_slot_wal_keep_size = 80GB
            tcp_keepalives_idle = 90
            wal_retrieve_retry_interval = 50ms
            INCLUDE = 'archive.conf'
            include_if_exists 'absent.conf'
            include_dir 'conf.d'
            END
            printf "archive_mode = on\\r\\narchive_command = 'test -f %%p' # caf\\351" > archive.conf
            echo "work_mem = 2MB" > conf.d/B.conf
            echo "include 'more/it''s.conf'" > conf.d/a.conf
            echo "work_mem = 3MB" > conf.d/z.conf.old
            printf "work_mem 7MB\\nlog_statement = ddl" > "conf.d/more/it's.conf"
            echo intern > interns
            echo "staff $(id -un) clerk" > pg_ident.conf
            cat > pg_hba.conf <<'END'
            local all postgres trust
            local all all peer map=staff
            host all @interns all reject
            hostssl all careful all scram-sha-256
            host all near 127.0.0.1/32 trust
            host all clerk,intern,postgres all md5
            host replication copier all scram-sha-256
            END
            """
        }

        /// A sign for each login: whether it gets in.
        private func logins(at endpoint: Endpoint, _ cluster: Cluster) throws -> String {
            let table = [
                ("intern", "prefer"), ("careful", "require"), ("careful", "disable"), ("clerk", "disable"),
                ("clerk", "require"), ("near", "prefer"),
            ]
            return try table.map { user, mode in
                let login =
                    "host=\(endpoint.address) port=\(endpoint.port) dbname=postgres "
                    + "user=\(user) password=secret "
                    + "sslmode=\(mode)"
                return try Tool.attempt([cluster.machine.postgresBin + "/psql", "-Xwc", "", login]).status
                    == 0
                    ? "+" : "-"
            }.joined()
        }

        private func mappedUser(on old: OldPostgres, at place: String) throws -> String {
            try old.shell(
                "psql \(place) -XAt -U clerk -c 'select user'; ! psql \(place) -Xw -U careful -c ''")
        }
    }
}
