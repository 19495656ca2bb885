import FoundationEssentials
import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Faults that only a new connection meets", .tags(.slow), .serialized, .requiresRoot,
        .requiresPostgres,
        .requiresCluster)
    struct ReadinessFaultTests {
        private func clusterWithOwnPostgres(_ settings: [String: String] = [:]) throws -> Cluster {
            var options = Cluster.Options(settings: settings.merging(["lease_duration": "2s"]) { $1 })
            options.ownPostgres = true
            return try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
        }

        /// A standby with WAL that can't be fetched is promoted though it is not ready. So the power goes
        /// just after both standbys have received one of the agent's own commits.
        private func expectPromotion(
            of standby: ClusterNode, afterLosing primary: ClusterNode, in cluster: Cluster
        ) throws {
            let session = try Session(primary.database, within: .seconds(10))
            let before = try #require(try session.value("select pg_current_wal_flush_lsn()"))
            let level = """
                select count(*) from pg_stat_replication
                where flush_lsn > '\(before)' and flush_lsn = pg_current_wal_flush_lsn()
                """
            try cluster.until("both standbys have all WAL") { try session.value(level) == "2" }
            try [primary].losePower()
            let view = try cluster.until(.primary(isNot: primary.name), seenBy: cluster.others(than: primary))
            #expect(view.primary == standby.name, "\(standby.logTail())")
        }

        @Test(
            "A minor update under all three servers is mended without hands, and a failover works afterwards",
            .tags(.minorVersions))
        func minorUpdate() throws {
            let cluster = try clusterWithOwnPostgres(["synchronous_mode": "quorum_strict"])
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                for node in cluster.nodes { try node.installMinorUpdate() }
                let newer = try PostgresMinor.newer.version()
                try cluster.until("all run \(newer)", within: Arena.timeout) {
                    cluster.nodes.allSatisfy {
                        (try? $0.value("show server_version"))?.hasPrefix(newer) == true
                    }
                }
                try cluster.untilCheckPasses()
                try Session(cluster.nodes[0].entrance, within: .seconds(10)).run("do 'begin end'")
                #expect(
                    !cluster.nodes.contains { $0.log().contains("is not ready") }, "routine raises no alarm")
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let primary = try cluster.primary()
                try primary.losePower()
                try trial.writesGoOn(through: cluster.others(than: primary).map(\.entrance))
                try trial.expectNothingLost()
            }
        }

        @Test("Without its files in /dev/shm a primary switches over, and a standby restarts")
        func sharedMemory() throws {
            let cluster = try Arena.makeCluster()
            try Arena.trial(on: cluster, once: cluster.bearsALoss) { cluster, trial in
                let primary = try cluster.primary()
                for node in [primary, cluster.others(than: primary)[0]] { try node.removeSharedMemory() }
                // Before 15 only parallel queries use these files.
                guard (try? primary.value("select 1")) == nil else { return }
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try cluster.untilCheckPasses()
                for node in cluster.nodes { #expect(try node.value("select 1") == "1") }
                #expect(primary.log().contains("could not open shared memory segment"))
                try trial.expectNothingLost()
            }
        }

        /// The rule's address needs an interface, without which Postgres takes it for a host name. No login
        /// matches the rule.
        @Test(
            "A standby that can't load the rules gets no readers and is not promoted, despite its priority"
        )
        func unloadableRules() throws {
            let cluster = try Arena.makeCluster()
            let (primary, standbys) = try cluster.startUntilReady()
            let (broken, sound) = (standbys[0], standbys[1])
            let addInterface = ["ip", "link", "add", "scope0", "type", "bridge"]
            for node in [primary, sound] { try cluster.run(addInterface, inNetworkOf: node) }
            try broken.stop()
            let rules = cluster.directory + "/rules.conf"
            try cluster.machine.write(
                """
                host all nobody fe80::1%scope0/128 scram-sha-256
                host all all all scram-sha-256

                """, to: rules)
            try primary.order("access", "set", "--yes", rules)
            try broken.configure(["tags": "priority=9"])
            try broken.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try cluster.until("readers get in through each node") {
                cluster.nodes.allSatisfy { (try? $0.value("select 1", at: $0.readers)) == "1" }
            }
            try cluster.until(.notReady(broken, by: "rules"))
            try sound.expectEverywhere("both host name and CIDR mask", of: broken)
            #expect(try broken.get("/replica").status == 503 && broken.get("/flycheck/pg").status == 500)

            try expectPromotion(of: sound, afterLosing: primary, in: cluster)
            try cluster.run(addInterface, inNetworkOf: broken)
            try cluster.until("the standby restarts, and lets clients in", within: Arena.timeout) {
                (try? broken.value("select 1")) == "1"
            }
        }

        @Test("A primary that lets no client in is not called writable")
        func barredPrimary() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            try cluster.start()
            let node = try cluster.primary()
            let session = try Session(node.database, within: .seconds(10))
            try session.run("alter role all set session_preload_libraries = 'gone'")
            try cluster.until("/primary answers 503", within: Arena.timeout) {
                try node.get("/primary").status == 503
            }
            let status = try node.command("status").output
            #expect(status.contains("not writable") && status.contains("ALTER ROLE ALL"), "\(status)")
            try session.run("alter role all reset session_preload_libraries")
            try cluster.untilCheckPasses()
            try session.run("alter system set default_transaction_read_only = on")
            let check = try node.command("status", "--check")
            #expect(check.status == 1 && check.error.contains("postgresql.auto.conf"), "\(check)")
        }

        /// Gives Postgres a key whose passphrase, `word`, is what the command prints.
        private func encryptKey(of node: ClusterNode, in cluster: Cluster, command: String) throws {
            let (key, certificate) = (node.dataDirectory + "/server.key", node.dataDirectory + "/server.crt")
            try Tool.run(
                cluster.machine.asPostgres + [
                    "openssl", "req", "-x509", "-subj", "/CN=db", "-passout", "pass:word",
                ]
                    + ["-keyout", key, "-out", certificate])
            try node.rewrite("postgresql.auto.conf") {
                $0 + "ssl = on\nssl_passphrase_command = '\(command)'\n"
            }
        }

        /// The passphrase command makes the edit, so that it falls into a trial.
        @Test("An edit during a trial is not excused by the start before it", .requiresTools("openssl"))
        func editDuringTrial() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["tls": "off"])
            try cluster.start()
            let node = try cluster.primary()
            let edit = "echo work_mem = much >> postgresql.auto.conf"
            try encryptKey(of: node, in: cluster, command: "if rm edit; then \(edit); else echo word; fi")
            try node.order("restart")
            try cluster.untilCheckPasses()
            try cluster.machine.write("", to: node.dataDirectory + "/edit")
            _ = try node.command("checks", "--now")
            try cluster.until(.notReady(node, by: "start"))
            try node.expectEverywhere("work_mem", of: node)
        }

        /// The passphrase is withheld from a trial server, which its directory tells from the real one.
        @Test("An error that only a trial server has is no fault", .requiresTools("openssl"))
        func disprovedRefusal() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["tls": "off"])
            try cluster.start()
            let node = try cluster.primary()
            try encryptKey(
                of: node, in: cluster, command: "readlink /proc/$PPID/cwd | grep -q trial || echo word")
            try cluster.until(.notReady(node, by: "start"))
            try node.order("restart")
            try cluster.untilCheckPasses()
            try node.rewrite("postgresql.auto.conf") { $0 + "work_mem = much\n" }
            try cluster.until(.notReady(node, by: "start"))
        }

        @Test(
            "A standby without an extension's library is not ready; nor is a member whose proxy hangs",
            .tags(.minorVersions))
        func libraryAndProxy() throws {
            let cluster = try clusterWithOwnPostgres()
            let (primary, standbys) = try cluster.startUntilReady()
            try Session(primary.entrance, within: .seconds(10)).run("create database shop")
            try Session(primary.entrance.to("shop"), within: .seconds(10)).run("create extension hstore")
            try FileManager.default.removeItem(atPath: standbys[0].postgresBin + "/../lib/hstore.so")
            try cluster.until(.notReady(standbys[0], by: "libraries"), within: Arena.timeout)
            try primary.expectEverywhere("functions in the database shop fail", of: standbys[0])

            try standbys[1].signal(SIGSTOP, .relay)
            let check = try primary.command("status", standbys[1].name, "--check")
            let isKilled = standbys[1].log().contains("the proxy has not answered")
            #expect(isKilled || check.error.contains("does not reach the primary"), "\(check)")
            try cluster.until("another proxy serves") {
                try primary.command("status", standbys[1].name, "--check").status == 0
            }
            #expect(try standbys[1].value("select 1", at: standbys[1].entrance) == "1")

            try FileManager.default.removeItem(atPath: standbys[1].postgresBin + "/postgres")
            try cluster.until("a check that can't be made does not pass") {
                try standbys[1].command("checks", "--now").output.contains("programs could not be checked")
            }
        }

        @Test("A member is not ready while one of its databases takes no session")
        func closedDatabase() throws {
            let cluster = try Arena.makeCluster()
            let (primary, standbys) = try cluster.startUntilReady()
            let session = try Session(primary.entrance, within: .seconds(10))
            try session.run("create database shop")
            func setLocale(_ name: String) throws {
                try session.run("update pg_database set datctype = '\(name)' where datname = 'shop'")
            }
            try setLocale("xx_XX.UTF-8")
            #expect(try primary.command("status", "--check").status == 1)
            try cluster.until(.notReady(primary, by: "libraries"))
            try primary.expectEverywhere("locale is incompatible with operating system", of: primary)
            try setLocale("C")
            try cluster.untilCheckPasses()

            let (damaged, sound) = (standbys[0], standbys[1])
            let oid = try #require(try session.value("select oid from pg_database where datname = 'shop'"))
            try FileManager.default.removeItem(atPath: "\(damaged.dataDirectory)/base/\(oid)/PG_VERSION")
            #expect(try primary.command("status", "--check").status == 1)
            try cluster.until(.notReady(damaged, by: "libraries"))
            try primary.expectEverywhere("is not a valid data directory", of: damaged)
            #expect(try primary.command("status").output.contains("`matriarch reinit \(damaged.name)`"))
            try expectPromotion(of: sound, afterLosing: primary, in: cluster)
        }

        @Test("A proxy that refuses its clients makes its member not ready", arguments: ["on", "off"])
        func refusingProxy(tls: String) throws {
            let cluster = try Arena.makeCluster(settings: ["tls": tls, "proxy_hold_time": "0s"])
            let (primary, standbys) = try cluster.startUntilReady()
            // The standby's replication connection is open, and the agents talk on another port.
            let rules = """
                add table inet wall; add chain inet wall out { type filter hook output priority 0; }; \
                add rule inet wall out ip daddr \(primary.address) tcp dport { 5432, 5433 } \
                tcp flags syn reject with tcp reset
                """
            try cluster.run(["nft", rules], inNetworkOf: standbys[0])
            #expect((try? standbys[0].value("select 1", at: standbys[0].entrance)) == nil)
            let check = try primary.command("checks", "--now")
            #expect(check.output.contains("is refused: the cluster has no writable primary"), "\(check)")
            try cluster.until(.notReady(standbys[0], by: "proxy"))
            try cluster.run(["nft", "delete table inet wall"], inNetworkOf: standbys[0])
            try cluster.untilCheckPasses()
        }

        @Test(
            "A login at the member's own address that times out is a fault, and is tried again",
            arguments: ["on", "off"])
        func ownAddress(tls: String) throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["tls": tls])
            let (node, _) = try cluster.startUntilReady()
            let tried = "a new session can be opened at \(node.address), port 5433"
            #expect(try node.command("checks", "--now").output.contains(tried))
            let rules = """
                add table inet wall; add chain inet wall in { type filter hook input priority 0; }; \
                add rule inet wall in ip daddr \(node.address) tcp dport 5433 drop
                """
            try cluster.run(["nft", rules], inNetworkOf: node)
            _ = try node.command("checks", "--now")
            try cluster.until(.notReady(node, by: "login"))
            try cluster.run(["nft", "delete table inet wall"], inNetworkOf: node)
            try cluster.untilCheckPasses()
            #expect(try node.command("checks", "--now").output.contains(tried))
        }

        @Test("A standby that no other could stream from is not ready, and is not promoted")
        func firewall() throws {
            let cluster = try Arena.makeCluster()
            let (primary, standbys) = try cluster.startUntilReady()
            let (closed, sound) = (standbys[0], standbys[1])
            let rules = """
                add table inet wall; add chain inet wall in { type filter hook input priority 0; }; \
                add rule inet wall in iifname herd0 tcp dport 5433 drop
                """
            try cluster.run(["nft", rules], inNetworkOf: closed)
            #expect(try primary.command("status", "--check").status == 1)
            let view = try cluster.until(.notReady(closed, by: "replication"))
            #expect(view.members.filter { $0.ready == false }.map(\.name) == [closed.name])
            try expectPromotion(of: sound, afterLosing: primary, in: cluster)
        }

        @Test(
            "Inodes that run out raise the alarm of a disk that fills, and stop writes before Postgres would")
        func inodes() throws {
            let cluster = try Arena.makeCluster()
            try cluster.putDataOnSmallDisks()
            for node in cluster.nodes {
                try Tool.run(["mount", "-o", "remount,nr_inodes=3000", node.directory + "/disk"])
            }
            let (primary, _) = try cluster.startUntilReady()
            var application = primary.entrance
            (application.user, application.password) = ("shop", "shop")
            try Session(primary.entrance, within: .seconds(10)).run(
                "create role shop login password 'shop'; create schema shop authorization shop")
            var (tables, refusal) = (0, "")
            try cluster.until("tables can't be created", within: .seconds(180)) {
                do {
                    let names = (tables..<tables + 3).map { "create table shop.t\($0) ()" }
                    try Session(application, within: .seconds(10)).run(names.joined(separator: "; "))
                    tables += 3
                } catch { refusal = "\(error)" }
                return !refusal.isEmpty
            }
            #expect(refusal.contains("read-only transaction"), "\(refusal)")
            #expect(primary.log().contains("of its inodes in use"))
            #expect(try primary.command("status", "--check").status == 1)
            #expect(!cluster.nodes.contains { $0.log().contains("PANIC") })
        }

        @Test("Of two data members the standby stops naming a lost primary as the leader")
        func silentLeader() throws {
            let cluster = try Arena.makeCluster(nodes: 2)
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let primary = try cluster.primary()
            let standby = cluster.others(than: primary)[0]
            try primary.losePower()
            try cluster.until(Condition("no primary is known") { $0.primary == nil }, seenBy: [standby])
            let force = try standby.command("quorum", "force", "--dry-run")
            #expect(!force.error.contains("majority is reachable"), "\(force)")
            try cluster.until(Condition("no leader is named") { $0.leader == nil }, seenBy: [standby])
            #expect(try !standby.command("status").output.contains("\(primary.name) was elected leader"))
        }
    }
}
