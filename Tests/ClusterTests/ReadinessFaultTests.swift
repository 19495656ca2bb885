import FoundationEssentials
import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Faults that only a new connection meets", .serialized, .requiresRoot, .requiresPostgres,
        .requiresHerd)
    struct ReadinessFaultTests {
        private func herdWithOwnPostgres(_ settings: [String: String] = [:]) throws -> Herd {
            var options = Herd.Options(settings: settings.merging(["lease_duration": "2s"]) { $1 })
            options.ownPostgres = true
            return try Herd(options, programs: Programs(directory: BuiltPrograms.directory))
        }

        @Test(
            "A minor update under all three servers is mended without hands, and a failover works afterwards")
        func minorUpdate() throws {
            let herd = try herdWithOwnPostgres(["synchronous_mode": "quorum_strict"])
            try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
                for node in herd.nodes { try node.installMinorUpdate() }
                let newer = try PostgresMinor.newer.version()
                try herd.until("all run \(newer)", within: Arena.patience) {
                    herd.nodes.allSatisfy { (try? $0.value("show server_version"))?.hasPrefix(newer) == true }
                }
                try herd.untilCheckPasses()
                try Session(herd.nodes[0].entrance, within: .seconds(10)).run("do 'begin end'")
                #expect(!herd.nodes.contains { $0.log().contains("is not ready") }, "routine raises no alarm")
                try herd.until(herd.bearsALoss, within: Arena.patience)
                let primary = try herd.primary()
                try primary.losePower()
                try trial.writesGoOn(through: herd.others(than: primary).map(\.entrance))
                try trial.expectNothingLost()
            }
        }

        @Test("Without its files in /dev/shm a primary switches over, and a standby restarts")
        func sharedMemory() throws {
            let herd = try Arena.makeHerd()
            try Arena.trial(on: herd, once: herd.bearsALoss) { herd, trial in
                let primary = try herd.primary()
                for node in [primary, herd.others(than: primary)[0]] { try node.removeSharedMemory() }
                // Before 15 only parallel queries use these files.
                guard (try? primary.value("select 1")) == nil else { return }
                try herd.until(.primary(isNot: primary.name), within: Arena.patience)
                try herd.untilCheckPasses()
                for node in herd.nodes { #expect(try node.value("select 1") == "1") }
                #expect(primary.log().contains("could not open shared memory segment"))
                try trial.expectNothingLost()
            }
        }

        /// Postgres resolves a RADIUS server's address when it loads the rules, and this one needs an
        /// interface. No login matches the rule.
        @Test(
            "A standby that can't load the rules gets no readers and is not promoted, despite its priority"
        )
        func unloadableRules() throws {
            let herd = try Arena.makeHerd()
            let (primary, standbys) = try herd.startUntilReady()
            let (broken, sound) = (standbys[0], standbys[1])
            let addInterface = ["ip", "link", "add", "radius0", "type", "bridge"]
            for node in [primary, sound] { try herd.run(addInterface, inNetworkOf: node) }
            try broken.stop()
            let rules = herd.directory + "/rules.conf"
            try herd.machine.write(
                """
                host all nobody all radius radiusservers="fe80::1%radius0" radiussecrets=x
                host all all all scram-sha-256

                """, to: rules)
            try primary.order("access", "set", rules)
            try broken.configure(["tags": "priority=9"])
            try broken.start()
            try herd.until(herd.bearsALoss, within: Arena.patience)
            try herd.until("readers get in through each node") {
                herd.nodes.allSatisfy { (try? $0.value("select 1", at: $0.readers)) == "1" }
            }
            try herd.until(.notReady(broken, by: "rules"))
            try sound.expectEverywhere("could not translate RADIUS server name", of: broken)
            #expect(try broken.get("/replica").status == 503 && broken.get("/flycheck/pg").status == 500)

            try primary.losePower()
            #expect(try herd.until(.primary(isNot: primary.name), seenBy: standbys).primary == sound.name)
            try herd.run(addInterface, inNetworkOf: broken)
            try herd.until("the standby restarts, and lets clients in", within: Arena.patience) {
                (try? broken.value("select 1")) == "1"
            }
        }

        @Test("A primary that lets no client in is not called writable")
        func barredPrimary() throws {
            let herd = try Arena.makeHerd(nodes: 1)
            try herd.start()
            let node = try herd.primary()
            let session = try Session(node.database, within: .seconds(10))
            try session.run("alter role all set session_preload_libraries = 'gone'")
            try herd.until("/primary answers 503", within: Arena.patience) {
                try node.get("/primary").status == 503
            }
            let status = try node.command("status").output
            #expect(status.contains("not writable") && status.contains("ALTER ROLE ALL"), "\(status)")
            try session.run("alter role all reset session_preload_libraries")
            try herd.untilCheckPasses()
            try session.run("alter system set default_transaction_read_only = on")
            let check = try node.command("status", "--check")
            #expect(check.status == 1 && check.error.contains("postgresql.auto.conf"), "\(check)")
        }

        /// The passphrase is withheld from a trial server, which its directory tells from the real one.
        @Test("An error that only a trial server has is no fault", .requiresTools("openssl"))
        func disprovedObjection() throws {
            let herd = try Arena.makeHerd(nodes: 1, settings: ["tls": "off"])
            try herd.start()
            let node = try herd.primary()
            let (key, certificate) = (node.dataDirectory + "/server.key", node.dataDirectory + "/server.crt")
            try Tool.run(
                herd.machine.asPostgres + [
                    "openssl", "req", "-x509", "-subj", "/CN=db", "-passout", "pass:word",
                ]
                    + ["-keyout", key, "-out", certificate])
            let command = "readlink /proc/$PPID/cwd | grep -q trial || echo word"
            try node.rewrite("postgresql.auto.conf") {
                $0 + "ssl = on\nssl_passphrase_command = '\(command)'\n"
            }
            try herd.until(.notReady(node, by: "start"))
            try node.order("restart")
            try herd.untilCheckPasses()
            try node.rewrite("postgresql.auto.conf") { $0 + "work_mem = much\n" }
            try herd.until(.notReady(node, by: "start"))
        }

        @Test("A standby without an extension's library is not ready; nor is a member whose proxy hangs")
        func libraryAndProxy() throws {
            let herd = try herdWithOwnPostgres()
            let (primary, standbys) = try herd.startUntilReady()
            try Session(primary.entrance, within: .seconds(10)).run("create database shop")
            try Session(primary.entrance.to("shop"), within: .seconds(10)).run("create extension hstore")
            try FileManager.default.removeItem(atPath: standbys[0].postgresBin + "/../lib/hstore.so")
            try herd.until(.notReady(standbys[0], by: "libraries"), within: Arena.patience)
            try primary.expectEverywhere("functions in the database shop fail", of: standbys[0])

            try standbys[1].signal(SIGSTOP, .relay)
            let check = try primary.command("status", standbys[1].name, "--check")
            let isKilled = standbys[1].log().contains("the proxy has not answered")
            #expect(isKilled || check.error.contains("does not reach the primary"), "\(check)")
            try herd.until("another proxy serves") {
                try primary.command("status", standbys[1].name, "--check").status == 0
            }
            #expect(try standbys[1].value("select 1", at: standbys[1].entrance) == "1")
        }

        @Test("A member is not ready while one of its databases takes no session")
        func closedDatabase() throws {
            let herd = try Arena.makeHerd()
            let (primary, standbys) = try herd.startUntilReady()
            let session = try Session(primary.entrance, within: .seconds(10))
            try session.run("create database shop")
            func setLocale(_ name: String) throws {
                try session.run("update pg_database set datctype = '\(name)' where datname = 'shop'")
            }
            try setLocale("xx_XX.UTF-8")
            #expect(try primary.command("status", "--check").status == 1)
            try herd.until(.notReady(primary, by: "libraries"))
            try primary.expectEverywhere("locale is incompatible with operating system", of: primary)
            try setLocale("C")
            try herd.untilCheckPasses()

            let (damaged, sound) = (standbys[0], standbys[1])
            let oid = try #require(try session.value("select oid from pg_database where datname = 'shop'"))
            try FileManager.default.removeItem(atPath: "\(damaged.dataDirectory)/base/\(oid)/PG_VERSION")
            #expect(try primary.command("status", "--check").status == 1)
            try herd.until(.notReady(damaged, by: "libraries"))
            try primary.expectEverywhere("is not a valid data directory", of: damaged)
            #expect(try primary.command("status").output.contains("`matriarch reinit \(damaged.name)`"))
            try primary.losePower()
            #expect(try herd.until(.primary(isNot: primary.name), seenBy: standbys).primary == sound.name)
        }

        @Test("A proxy that refuses its clients makes its member not ready", arguments: ["on", "off"])
        func refusingProxy(tls: String) throws {
            let herd = try Arena.makeHerd(settings: ["tls": tls, "proxy_hold_time": "0s"])
            let (primary, standbys) = try herd.startUntilReady()
            // The standby's replication connection is open, and the agents talk on another port.
            let rules = """
                add table inet wall; add chain inet wall out { type filter hook output priority 0; }; \
                add rule inet wall out ip daddr \(primary.address) tcp dport { 5432, 5433 } \
                tcp flags syn reject with tcp reset
                """
            try herd.run(["nft", rules], inNetworkOf: standbys[0])
            #expect((try? standbys[0].value("select 1", at: standbys[0].entrance)) == nil)
            let check = try primary.command("checks", "--now")
            #expect(check.output.contains("is refused: the cluster has no writable primary"), "\(check)")
            try herd.until(.notReady(standbys[0], by: "proxy"))
            try herd.run(["nft", "delete table inet wall"], inNetworkOf: standbys[0])
            try herd.untilCheckPasses()
        }

        @Test(
            "A login at the member's own address that times out is a fault, and is tried again",
            arguments: ["on", "off"])
        func ownAddress(tls: String) throws {
            let herd = try Arena.makeHerd(nodes: 1, settings: ["tls": tls])
            let (node, _) = try herd.startUntilReady()
            let tried = "a new session at \(node.address), port 5433 begins"
            #expect(try node.command("checks", "--now").output.contains(tried))
            let rules = """
                add table inet wall; add chain inet wall in { type filter hook input priority 0; }; \
                add rule inet wall in ip daddr \(node.address) tcp dport 5433 drop
                """
            try herd.run(["nft", rules], inNetworkOf: node)
            _ = try node.command("checks", "--now")
            try herd.until(.notReady(node, by: "login"))
            try herd.run(["nft", "delete table inet wall"], inNetworkOf: node)
            try herd.untilCheckPasses()
            #expect(try node.command("checks", "--now").output.contains(tried))
        }

        @Test("A standby that no other could stream from is not ready, and is not promoted")
        func firewall() throws {
            let herd = try Arena.makeHerd()
            let (primary, standbys) = try herd.startUntilReady()
            let (closed, sound) = (standbys[0], standbys[1])
            let rules = """
                add table inet wall; add chain inet wall in { type filter hook input priority 0; }; \
                add rule inet wall in iifname herd0 tcp dport 5433 drop
                """
            try herd.run(["nft", rules], inNetworkOf: closed)
            #expect(try primary.command("status", "--check").status == 1)
            let view = try herd.until(.notReady(closed, by: "replication"))
            #expect(view.members.filter { $0.ready == false }.map(\.name) == [closed.name])
            try primary.losePower()
            #expect(try herd.until(.primary(isNot: primary.name), seenBy: standbys).primary == sound.name)
        }

        @Test(
            "Inodes that run out raise the alarm of a disk that fills, and stop writes before Postgres would")
        func inodes() throws {
            let herd = try Arena.makeHerd()
            try herd.putDataOnSmallDisks()
            for node in herd.nodes {
                try Tool.run(["mount", "-o", "remount,nr_inodes=3000", node.directory + "/disk"])
            }
            let (primary, _) = try herd.startUntilReady()
            var application = primary.entrance
            (application.user, application.password) = ("shop", "shop")
            try Session(primary.entrance, within: .seconds(10)).run(
                "create role shop login password 'shop'; create schema shop authorization shop")
            var (tables, refusal) = (0, "")
            try herd.until("tables can't be created", within: .seconds(180)) {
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
            #expect(!herd.nodes.contains { $0.log().contains("PANIC") })
        }

        @Test("Of two data members the standby stops naming a lost primary as the leader")
        func silentLeader() throws {
            let herd = try Arena.makeHerd(nodes: 2)
            try herd.start()
            try herd.until(herd.isWhole, within: Arena.patience)
            let primary = try herd.primary()
            let standby = herd.others(than: primary)[0]
            try primary.losePower()
            try herd.until(Condition("no primary is known") { $0.primary == nil }, seenBy: [standby])
            let force = try standby.command("quorum", "force", "--dry-run")
            #expect(!force.error.contains("majority is reachable"), "\(force)")
            try herd.until(Condition("no leader is named") { $0.leader == nil }, seenBy: [standby])
            #expect(try !standby.command("status").output.contains("\(primary.name) leads"))
        }
    }
}
