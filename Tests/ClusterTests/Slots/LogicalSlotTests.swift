import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Logical slots", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct LogicalSlotTests {
        @Test("A consumer goes on after a switchover and after the loss of the primary, and misses no row")
        func carried() throws {
            let cluster = try Arena.makeCluster()
            do {
                try cluster.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try makeLogical(cluster)
                let trial = try Trial(cluster)
                defer { trial.end() }
                try story(cluster, trial)
                trial.end()
                trial.expectOneWriter()
            } catch {
                Issue.record("logs: \(try cluster.keepLogs())")
                throw error
            }
            try cluster.destroy()
        }

        private func story(_ cluster: Cluster, _ trial: Trial) throws {
            let primary = try cluster.primary()
            let (near, away) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
            let session = try Session(primary.database, within: .seconds(10))
            // Made while one standby is down.
            try away.stop()
            for slot in ["app", "gone"] {
                _ = try session.run("select pg_create_logical_replication_slot('\(slot)', 'test_decoding')")
            }
            let consumer = try LogicalConsumer(cluster, slot: "app")
            defer { consumer.stop() }
            try consumer.start()
            try carry(["app", "gone"], near, cluster)
            try away.start()
            try carry(["app", "gone"], away, cluster)
            _ = try session.run("select pg_drop_replication_slot('gone')")
            for node in [near, away] { try carry(["app"], node, cluster) }
            try consumer.goesOn(within: Arena.timeout)

            try primary.order("switchover")
            try consumer.goesOn(within: Arena.timeout)
            let second = try cluster.primary()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            for node in cluster.others(than: second) { try carry(["app"], node, cluster) }

            try second.losePower()
            try cluster.until(.primary(isNot: second.name), within: Arena.timeout)
            try consumer.goesOn(within: Arena.timeout)
            try second.returnPower()
            try cluster.until(.replica(second.name), within: Arena.timeout)
            try trial.expectNothingIsMissed(by: consumer)
        }

        /// The way of the manual: the user's own setting, and a rolling restart.
        private func makeLogical(_ cluster: Cluster) throws {
            guard SlotStage.level == "logical" else { return }
            for node in cluster.nodes {
                let session = try Session(node.database, within: .seconds(10))
                _ = try session.run("alter system set wal_level = logical")
                _ = try session.run("select pg_reload_conf()")
            }
            let node = try cluster.primary()
            try cluster.until("the status shows what waits for a restart") {
                try node.view().members.allSatisfy(\.pendingRestart)
            }
            let outcome = try node.command(["restart", "--rolling"], within: .seconds(180))
            #expect(outcome.status == 0, "\(outcome.error)")
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            for node in cluster.nodes {
                let session = try Session(node.database, within: .seconds(10))
                #expect(try session.value("show wal_level") == "logical")
            }
        }

        /// Waits until the standby has these slots and would not lose one as primary.
        private func carry(_ slots: [String], _ standby: ClusterNode, _ cluster: Cluster) throws {
            let wanted = slots.joined(separator: ",")
            let question = """
                select string_agg(slot_name, ',' order by slot_name) from pg_replication_slots
                where slot_type = 'logical'
                """
            try cluster.until("\(standby.name) carries \(wanted)", within: Arena.timeout) {
                // It is started anew to load them.
                guard let session = try? Session(standby.database, within: .seconds(2)),
                    (try? session.value(question)) == wanted,
                    let line = try cluster.primary().view().member(standby.name)
                else { return false }
                return line.isHealthy && line.unprotectedSlots.isEmpty
            }
        }
    }
}

extension Trial {
    /// Every row that survived was received, and in the order in which it was committed.
    fileprivate func expectNothingIsMissed(by consumer: LogicalConsumer) throws {
        try consumer.goesOn(within: Arena.timeout)
        consumer.stop()
        let present = try consumer.present()
        let kept = Set(present)
        // The consumer is stopped: what it had not read by then it has not missed.
        let received = consumer.received
        let last = received.last { kept.contains($0) } ?? 0
        let expected = present.filter { $0 <= last }
        #expect(expected.count > 1000)
        #expect(received.filter(kept.contains) == expected)
    }
}
