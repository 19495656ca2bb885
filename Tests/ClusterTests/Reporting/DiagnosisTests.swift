import Lab
import TestSupport
import Testing

extension RealPostgres {
    /// What a person at 3 a.m. asks, on a real cluster.
    @Suite(
        "Questions at night", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DiagnosisTests {
        @Test("explain says who would take over, and who is right; events tell it as one story")
        func foretold() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let others = cluster.others(than: old)
                let told = try others[0].command("explain").output
                #expect(told.contains("\(old.name) is the primary and accepts writes"), "\(told)")
                let loss = told.split(separator: "\n").first {
                    $0.hasPrefix("  if \(old.name) is lost: ") && $0.contains("takes over")
                }
                #expect(loss?.contains("no acknowledged write is lost") == true, "\(told)")
                try old.losePower()
                try cluster.until(.primary(isNot: old.name), seenBy: others, within: Arena.timeout)
                let new = try #require(try others[0].view().primary)
                #expect(loss?.contains(new) == true, "\(new): \(told)")
                let events = try others[0].command("events", "--since", "5min").output
                #expect(
                    events.contains("\(new) took over from \(old.name): \(old.name) stopped responding"),
                    "\(events)")
                let alone = try others[0].command("explain", old.name)
                #expect(alone.status == 0 && alone.output.contains("not reachable"), "\(alone)")
                try old.returnPower()
                try trial.expectNothingLost()
            }
        }

        @Test("doctor finds a healthy cluster in order, and a dead member with what to do")
        func doctor() throws {
            try Arena.trial { cluster, _ in
                let well = try cluster.nodes[0].command("doctor")
                for word in ["settings", "ports", "postgres"] {
                    #expect(well.output.contains(word), "no '\(word)' in \(well)")
                }
                #expect(!well.output.contains("alarm"), "\(well)")
                let primary = try cluster.primary()
                let lost = cluster.others(than: primary)[0]
                try lost.cut(.replication)
                try cluster.until("the closed port is found", within: Arena.timeout) {
                    try primary.command("doctor").output.contains("Postgres on \(lost.name) can't be reached")
                }
                try lost.heal()
                try lost.losePower()
                try cluster.until("somebody is missed", within: Arena.timeout) {
                    try primary.view().member(lost.name)?.reachable == false
                }
                let ill = try primary.command("doctor")
                #expect(
                    ill.status == 1 && ill.output.contains("matriarch member remove \(lost.name)"), "\(ill)")
                try lost.returnPower()
            }
        }

        @Test("No log of any node shows a secret")
        func secrets() throws {
            let cluster = try Arena.wholeCluster()
            for node in cluster.nodes {
                let passwords = ["operator", "replication"].map { "\(node.stateDirectory)/\($0)_password" }
                let events = try Tool.run(["cat", node.stateDirectory + "/events.jsonl"])
                for path in passwords + [cluster.directory + "/shared/cluster.secret"] {
                    let secret = try #require(try Tool.run(["cat", path]).split(separator: "\n").last)
                    #expect(!(node.log() + events).contains(secret), "\(node.name) tells \(path)")
                }
            }
        }
    }
}
