import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Standby clusters", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct StandbyClusterTests {
        @Test("From Patroni: it follows a switchover, replaces its leader, and is promoted without a loss")
        func patroni() throws {
            let cluster = try Arena.makeCluster(spares: 3, lease: .seconds(4))
            let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: cluster, spares: true))
                .start()
            var primary = try patroni.untilWhole()
            try Writer.prepare(patroni.endpoints[primary])
            let writer = Writer(through: patroni.endpoints + cluster.entrances)
            try writer.start()
            defer { writer.stop() }
            try cluster.follow(patroni)
            try cluster.start()
            let leader = try cluster.untilFollowing()
            try expectReadsOnly(cluster, leader: leader)

            try patroni.switchOver(from: primary)
            primary = try patroni.untilWhole()
            try cluster.untilReplayed(from: patroni.endpoints[primary])
            try leader.losePower()
            try cluster.untilFollowing(cluster.others(than: leader))
            try cluster.untilReplayed(from: patroni.endpoints[primary], on: cluster.others(than: leader))
            try leader.returnPower()
            try cluster.untilFollowing()
            try leader.order("restart", "--rolling", within: .seconds(180))
            #expect(cluster.nodes.allSatisfy { $0.log().ranges(of: "event=clone ").count == 1 })

            try expectRefusal(on: leader, "still accepts writes")
            try patroni.control(["pause", "--wait"])
            let machine = patroni.members[primary]
            try machine.run(machine.postgresBin + "/pg_ctl", "stop", "-D", "data")
            try leader.order("cluster", "promote")
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            #expect(try writer.lost(readingFrom: leader.entrance).isEmpty)
            try expectOrdinary(cluster)
            #expect(try writer.count > 100 && writer.lost(readingFrom: cluster.primary().entrance).isEmpty)
            try cluster.destroy()
        }

        @Test(
            "From another Matriarch, which has its own secret and fails over, and is then stopped or lost",
            arguments: [false, true])
        func secondSite(isLost: Bool) throws {
            let origin = try RepositoryStage(try Arena.makeCluster(placement: .loopback, lease: .seconds(4)))
            let source = origin.cluster
            try origin.ask("create role site login replication password 'far away'; select 1")
            let rules = "hostssl replication site all scram-sha-256\nhost all all all scram-sha-256\n"
            try source.primary().order("access", "set", "--yes", try origin.file("rules", rules))
            let cluster = try Arena.makeCluster(placement: .loopback, lease: .seconds(4))
            try cluster.follow(source.nodes.map(\.address), port: 5433, as: "site", password: "far away")
            // Without it the role `postgres` keeps the password of the source, by which the test logs in.
            for node in cluster.nodes where isLost { try node.configure(["operator_password_file": nil]) }
            try cluster.start()
            let leader = try cluster.untilFollowing()
            try expectReadsOnly(cluster, leader: leader)

            try source.until(source.bearsALoss, within: Arena.timeout)
            let lost = try source.primary()
            try lost.losePower()
            try source.until(.primary(isNot: lost.name), within: Arena.timeout)
            try cluster.untilReplayed(from: try source.primary().entrance)
            if isLost {
                try source.others(than: lost).losePower()
                try expectRefusal(on: leader, "may be missing")
                let forced = try leader.order("cluster", "promote", "--force", "--yes")
                #expect((forced.output + forced.error).contains("may be missing"))
            } else {
                // Postgres follows a promotion by itself, before the leader has seen the new primary run.
                let timeline = try source.primary().view().timeline
                try cluster.until(Condition("the new timeline is shown") { $0.timeline == timeline })
                try source.primary().order("pause")
                try source.primary().stop()
                try leader.order("cluster", "promote")
            }
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try expectOrdinary(cluster)
            for each in [source, cluster] { try each.destroy() }
        }

        @Test("A source that does not fit is named, and nothing is deleted")
        func wrongSources() throws {
            let pair = try PlainPostgresPair(.strangers, placement: .loopback)
            let source = try Session(pair.first.endpoint, within: .seconds(30))
            let cluster = try Arena.makeCluster(nodes: 1, placement: .loopback)
            let node = cluster.nodes[0]
            func follow(
                _ server: PlainPostgres, as role: String = "postgres",
                password: String = PlainPostgres.password
            ) throws {
                if node.agentPID != nil { try node.stop() }
                try cluster.follow([server.endpoint.address], port: 5433, as: role, password: password)
                try node.start()
            }
            func untilTold(_ words: String) throws {
                try cluster.until(
                    Condition("it says '\(words)'") { $0.source?.failure?.contains(words) == true })
                #expect(try node.command("status", "--check").status == 1)
            }
            try follow(pair.first, password: "wrong")
            try untilTold("password authentication failed")
            try node.configure(["postgres_bin_directory": try PostgresInstallation.installed(18).bin])
            try follow(pair.first)
            try untilTold("source server runs PostgreSQL")
            try node.configure(["postgres_bin_directory": node.postgresBin])
            try source.run(
                "update pg_database set datcollate = 'C.utf8', datcollversion = '2.17' where oid = 1")
            try follow(pair.first)
            try untilTold("version 2.17 of the C library")
            try source.run(
                """
                create role limited login replication password 'plain';
                update pg_database set datconnlimit = 0
                """)
            try follow(pair.first, as: "limited")
            try untilTold("too many connections")
            try source.run("update pg_database set datconnlimit = -1")
            try follow(pair.first)
            #expect(!Files.exists(node.dataDirectory + "/PG_VERSION"))
            try source.run("update pg_database set datcollversion = null where oid = 1")
            try cluster.untilFollowing()

            try follow(pair.second)
            try untilTold("system identifier")
            try source.run("select pg_drop_replication_slot(slot_name) from pg_replication_slots")
            for _ in 1...20 {
                try source.run("select pg_logical_emit_message(true, '', ''); select pg_switch_wal()")
            }
            try source.run("checkpoint", within: Arena.timeout)
            try follow(pair.first)
            try untilTold("has already been removed")
            #expect(node.log().ranges(of: "event=clone ").count == 1)
            try node.order("reinit", node.name)
            try cluster.untilFollowing()
            try cluster.destroy()
        }

        private func expectReadsOnly(_ cluster: Cluster, leader: ClusterNode) throws {
            for node in cluster.nodes {
                #expect(try node.value("select pg_is_in_recovery()", at: node.readers) == "t")
                let refusal = #expect(throws: SessionError.self) {
                    try Session(node.entrance, within: .seconds(10))
                }
                #expect("\(refusal as Any)".contains("cluster promote"))
                #expect(try node.get("/standby-leader").status == (node === leader ? 200 : 503))
                #expect(try node.get("/primary").status == 503 && node.shows("source_following", 1))
            }
            #expect(try leader.command("switchover").error.contains("cluster promote"))
            try expectGreen(cluster)
            let findings = try leader.command("doctor").output
            #expect(!findings.contains("alarm"), "\(findings)")
        }

        private func expectGreen(_ cluster: Cluster) throws {
            try cluster.until("`status --check` passes") {
                try cluster.nodes[0].command("status", "--check").status == 0
            }
        }

        private func expectRefusal(on node: ClusterNode, _ words: String) throws {
            let outcome = try node.command("cluster", "promote")
            #expect(outcome.status == 1 && outcome.error.contains(words), "\(outcome)")
        }

        /// It has its own roles, and `standby_source` has no effect any more.
        private func expectOrdinary(_ cluster: Cluster) throws {
            try expectGreen(cluster)
            let primary = try cluster.primary()
            try primary.order("attach", "shop")
            try primary.losePower()
            try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
            try primary.returnPower()
            #expect(try cluster.until(cluster.bearsALoss, within: Arena.timeout).source == nil)
        }
    }
}
