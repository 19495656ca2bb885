import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("The tag replicatefrom", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct CascadeMovingTests {
        /// Waits until Postgres and the status agree that `node` streams from `source`.
        private func until(_ node: HerdNode, streamsFrom source: HerdNode, in herd: Herd) throws {
            try herd.until("\(node.name) streams from \(source.name)", within: Arena.patience) {
                let query = "select sender_host from pg_stat_wal_receiver where status = 'streaming'"
                let host = try? Session(node.database, within: .seconds(5)).value(query)
                let line = try node.view().member(node.name)
                return host == source.address && line?.upstream == source.name && line?.serving == true
            }
        }

        private func expectServing(_ node: HerdNode, _ trial: Trial) throws {
            try trial.writesGoOn()
            for path in ["/replica", "/replica?lag=16MB", "/readiness", "/health", "/flycheck/pg"] {
                try trial.herd.until("\(path) of \(node.name) passes") { try node.get(path).status == 200 }
            }
            try trial.herd.until("status --check passes") {
                try node.command("status", "--check").status == 0
            }
        }

        @Test(
            "A standby streams from its source, does without it, and takes over",
            arguments: [Arena.Mode.auto, .off])
        func cascade(mode: Arena.Mode) throws {
            let herd = try Arena.makeHerd(
                lease: Arena.longLease, settings: ["synchronous_mode": mode.rawValue])
            let (pg1, pg2, pg3) = (herd.nodes[0], herd.nodes[1], herd.nodes[2])
            try pg3.configure(["tags": "replicatefrom=\(pg2.name)"])
            try Arena.trial(on: herd, once: .writable) { herd, trial in
                if try herd.primary().name != pg1.name { try pg1.order("standby", "switchover") }
                try until(pg3, streamsFrom: pg2, in: herd)
                try expectServing(pg3, trial)
                #expect(try pg1.order("status").output.contains("\(pg3.name): streams from \(pg2.name)"))
                #expect(try pg1.view().synchronous.standbys == (mode == .auto ? [pg2.name] : []))
                #expect(try !pg1.command("doctor").output.contains("replicatefrom"))

                try pg2.losePower()
                try until(pg3, streamsFrom: pg1, in: herd)
                try trial.writesGoOn()
                try herd.until("/replica of \(pg3.name) passes") { try pg3.get("/replica").status == 200 }
                try pg2.returnPower()
                try until(pg3, streamsFrom: pg2, in: herd)
                try expectServing(pg3, trial)

                try pg1.order("switchover", pg3.name)
                try until(pg2, streamsFrom: pg3, in: herd)
                try until(pg1, streamsFrom: pg3, in: herd)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }
    }
}
