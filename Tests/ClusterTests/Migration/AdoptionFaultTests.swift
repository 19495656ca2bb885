import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Data that is hard to adopt", .tags(.migration), .serialized, .requiresPostgres, .requiresCluster)
    struct AdoptionFaultTests {
        enum Past: CaseIterable { case formerPrimary, promotedStandby }

        @Test(
            "Without the agent's role, a standby follows and a diverged one is rewound",
            arguments: Past.allCases)
        func pasts(_ past: Past) throws {
            let cluster = try Cluster.forAdoption(joiners: 2)
            defer { _ = try? cluster.destroy() }
            var all = (cluster.nodes + cluster.spares).map { OldPostgres(on: $0) }
            for index in all.indices { all[index].superuser = "dba" }
            let (primary, behind, diverged) = (all[0], all[1], all[2])
            let (first, promoted) = past == .formerPrimary ? (diverged, primary) : (primary, diverged)
            try first.create()
            try first.shell("echo 'wal_keep_size = 1GB' >> $PGDATA/postgresql.conf")
            try first.start()
            try first.sql("create table treasure as select 1 as number")
            for standby in [behind, promoted] {
                try standby.clone(first)
                try standby.start()
            }
            let inodes = try all.map { try $0.inode() }
            #expect(try behind.adopt("--stop").status == 0)
            try cluster.until("the standby that is promoted is not behind the other") {
                try promoted.sql("select pg_last_wal_replay_lsn()")
                    == first.sql("select pg_current_wal_lsn()")
            }
            try promoted.shell("pg_ctl -w promote")
            try diverged.sql("insert into treasure values (100)")
            try diverged.stop()
            try diverged.shell("touch $PGDATA/standby.signal")
            try primary.sql("insert into treasure values (2)")

            try primary.handOver()
            try cluster.untilWhole([primary])
            try behind.node.start()
            try diverged.handOver()
            try cluster.untilWhole(all)
            for (old, inode) in zip(all, inodes) {
                let session = try Session(old.node.database, within: Arena.timeout)
                #expect(try session.value("select sum(number) from treasure") == "3")
                #expect(try old.inode(in: old.node.dataDirectory) == inode, "\(old.node.logTail(80))")
            }
            #expect(Files.exists(diverged.node.dataDirectory + ".diverged"))
        }

        @Test(
            "Data stays where it lies, with its tablespace, linked WAL, 210 slots and the operator's password"
        )
        func inPlace() throws {
            let cluster = try Cluster.forAdoption(joiners: 1)
            defer { _ = try? cluster.destroy() }
            let (old, stranger) = (
                OldPostgres(on: cluster.nodes[0], isInPlace: true), OldPostgres(on: cluster.spares[0])
            )
            let node = old.node
            try node.configure(["operator_password_file": nil])
            try old.create("--waldir \(node.directory)/wal")
            try old.shell("mkdir space; sed -i '/^host/s/trust/scram-sha-256/' $PGDATA/pg_hba.conf")
            try old.start("-c max_replication_slots=210")
            try old.sql(
                """
                alter role postgres password 'ours';
                create tablespace space location '\(node.directory)/space';
                create table treasure tablespace space as select 42 as number;
                select pg_create_physical_replication_slot('own' || n) from generate_series(1, 210) n;
                """)
            try old.stop()
            #expect(try old.adopt().status == 0)
            #expect(try old.adopt().status == 0)
            #expect(Files.exists(old.directory + "/before-matriarch/postgresql.conf"))
            try node.start()
            try cluster.untilWhole([old])
            var endpoint = node.entrance
            endpoint.password = "ours"
            let session = try Session(endpoint, within: Arena.timeout)
            #expect(try session.value("select number from treasure") == "42")
            #expect(try session.value("show max_replication_slots") == "310")
            let connect = "\(cluster.programs["matriarch"]) connect --config \(node.configurationPath)"
            #expect(try old.shell("unset PGUSER; \(connect) -- -XAtc 'select 7'") == "7\n")

            try stranger.create("")
            try stranger.shell("touch $PGDATA/standby.signal")
            let (inode, before) = (try stranger.inode(), try stranger.checksum())
            #expect(try stranger.adopt().report.obstacles.joined().contains("belongs to another system"))
            #expect(try stranger.checksum() == before)
            // Without an answer from the cluster it is the agent that finds out.
            try stranger.node.configure(["http_port": "5599"])
            let hasChecksums = try stranger.shell("pg_controldata").contains(#/checksum version: +1/#)
            let report = try stranger.handOver()
            #expect(report.lines.contains { $0.contains("it is cloned from scratch") } != hasChecksums)
            try cluster.until("the agent names the other system", within: Arena.timeout) {
                stranger.node.log().contains("belongs to another system")
            }
            #expect(try stranger.inode(in: stranger.node.dataDirectory) == inode)
        }

        @Test("Every obstacle is listed, and a refusal changes nothing and stops nothing")
        func refusals() throws {
            let cluster = try Cluster.forAdoption(joiners: 0)
            defer { _ = try? cluster.destroy() }
            let old = OldPostgres(on: cluster.nodes[0])
            try old.node.configure(["replication_password_file": nil])
            try old.create()
            try old.shell(
                """
                printf 'local all all trust\\nhost all all .example md5\\nhost all all .local md5\\n' \\
                    > $PGDATA/pg_hba.conf
                echo "archive_command = 'cp %p ../archive'" >> $PGDATA/postgresql.conf
                """)
            try old.start()
            try old.sql("create role repluser")
            let reasons = ["pg_hba.conf, line 2", "pg_hba.conf, line 3", "a path in archive_command"]
            func expectRefusal(_ flag: String, _ reasons: [String]) throws {
                let (status, report) = try old.adopt(flag)
                #expect(
                    status == 1 && report.verdict == "refused" && report.obstacles.count == reasons.count,
                    "\(report)")
                for reason in reasons {
                    #expect(report.obstacles.contains { $0.contains(reason) }, "\(report.obstacles)")
                }
            }
            for flag in ["--check", "--stop"] {
                try expectRefusal(flag, reasons + ["the role repluser exists"])
            }
            #expect(try old.sql("select count(*) from pg_roles where rolname like 'matriarch%'") == "0")
            try old.stop()
            let before = try old.checksum()
            for flag in ["--check", "--stop"] { try expectRefusal(flag, reasons) }
            #expect(try old.checksum() == before)

            try old.shell(
                "echo 'local all all trust' > $PGDATA/pg_hba.conf; sed -i '$d' $PGDATA/postgresql.conf")
            let repaired = try old.checksum()
            #expect(try old.adopt("--check").status == 0)
            #expect(try old.checksum() == repaired)
            try old.shell("echo 'work_mem = = 1' >> $PGDATA/postgresql.conf")
            try expectRefusal("--stop", ["syntax error"])
            try old.shell("sed -i '$d' $PGDATA/postgresql.conf; touch $PGDATA/standby.signal")
            try expectRefusal("--stop", ["leave bootstrap_expect out"])
            try old.shell("rm $PGDATA/standby.signal")
            try old.start()
            try old.stop("immediate")
            try expectRefusal("--stop", ["did not stop cleanly"])
        }

        @Test("An adoption that failed is undone, and one that was killed is finished by the next")
        func interrupted() throws {
            let cluster = try Cluster.forAdoption(joiners: 1)
            defer { _ = try? cluster.destroy() }
            let (old, joiner) = (OldPostgres(on: cluster.nodes[0]), OldPostgres(on: cluster.spares[0]))
            try old.create()
            try old.shell(
                """
                mv $PGDATA/pg_hba.conf rules; echo '# marked' >> rules
                echo "hba_file = '$PWD/rules'" >> $PGDATA/postgresql.conf
                echo "log_directory = '$PGDATA/logs'" >> $PGDATA/postgresql.conf
                echo 'wal_keep_size = 1GB' >> $PGDATA/postgresql.conf
                cp $PGDATA/postgresql.conf original
                mv $PGDATA/base/1 hidden
                """)
            let failed = try old.adopt()
            #expect(failed.status == 1 && failed.report.obstacles.joined().contains("its old settings"))
            try old.shell("cmp original $PGDATA/postgresql.conf; mv hidden $PGDATA/base/1")
            // What a kill leaves after the settings were written.
            try old.shell(
                """
                mkdir $PGDATA/matriarch.adopting; cp original $PGDATA/matriarch.adopting/postgresql.conf
                sed -i 's/^hba_file/#&/' $PGDATA/postgresql.conf
                """)
            try old.handOver()
            try joiner.node.start()
            try cluster.untilWhole([old, joiner])
            #expect(try old.node.order("access", "show").output.contains("# marked"))
            try old.shell("cmp original data/before-matriarch/postgresql.conf")
            let cloned = try OldPostgres.settings(at: joiner.node.database)
            #expect(cloned["wal_keep_size"] == "1024" && cloned["log_directory"] == "logs")
        }
    }
}
