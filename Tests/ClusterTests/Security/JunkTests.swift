import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Junk at the ports", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct JunkTests {
        /// What 32 strangers and their handshakes may cost, and the sockets of a few peers that come back.
        private static let moreDescriptors = 60
        private static let moreBytes = 24 << 20

        @Test("10 000 connections of junk: no failover, links stay, costs are bounded, a peer comes back")
        func crowd() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                let (term, clients) = (try primary.view().term, try Undisturbed(trial))
                let agent = try primary.process(.agent)
                let before = (
                    descriptors: try Processes.descriptors(of: agent),
                    bytes: try Footprint.proportionalBytes(agent), log: primary.log().count
                )
                let junk = Junk(at: [primary, standby])
                defer { junk.stop() }
                try junk.start()
                var most = (descriptors: 0, bytes: 0)
                try cluster.until("5000 are through", within: Arena.timeout) {
                    most.descriptors = max(most.descriptors, try Processes.descriptors(of: agent))
                    most.bytes = max(most.bytes, try Footprint.proportionalBytes(agent))
                    return junk.count >= 5000
                }
                #expect(most.descriptors <= before.descriptors + Self.moreDescriptors)
                #expect(most.bytes <= before.bytes + Self.moreBytes)
                let words = primary.log().dropFirst(before.log)
                #expect(!words.contains("peer lost"), "\(words.suffix(2000))")

                try standby.kill(.agent)
                try standby.start()
                try cluster.until(.replica(standby.name), seenBy: [primary], within: Arena.timeout)
                try cluster.until("10 000 are through", within: Arena.timeout) { junk.count >= 10_000 }
                junk.stop()
                try clients.expect()
                #expect(try primary.view().term == term)
                let told = primary.log().dropFirst(before.log).split(separator: "\n")
                #expect(told.count { $0.contains("peer-refused") } <= 12, "one for each kind of junk")
                try trial.expectNothingLost()
            }
        }

        @Test("10 000 connections of junk at 5500: another machine's checks are answered, no lease notices")
        func web() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let other = cluster.others(than: primary)[0]
                let (term, clients) = (try primary.view().term, try Undisturbed(trial))
                let agent = try primary.process(.agent)
                let before = try Footprint.proportionalBytes(agent)
                let junk = Junk(at: [primary], port: 5500)
                defer { junk.stop() }
                try junk.start()
                let check = #"curl -s -o /dev/null -m 10 -w "%{http_code}" "$0""#
                var answers: [String] = []
                try cluster.until("10 000 are through", within: Arena.timeout) {
                    let url = "http://\(primary.address):5500/primary"
                    answers.append(try other.run(["sh", "-c", check, url]).output)
                    return junk.count >= 10_000
                }
                #expect(answers.allSatisfy { $0.hasPrefix("200") }, "\(answers)")
                #expect(try Footprint.proportionalBytes(agent) <= before + Self.moreBytes)
                junk.stop()
                #expect(try primary.view().term == term)
                try clients.expect()
            }
        }

        /// What those may cost that the relay has not told from clients yet: a thousand at a time.
        private static let moreBytesOfRelay = 48 << 20

        @Test("5000 connections of junk at 5432, also while there is no primary: leases and clients go on")
        func flood() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let (term, clients) = (try cluster.until(cluster.isWhole).term, try Undisturbed(trial))
                let relay = try primary.process(.relay)
                let before = try Footprint.proportionalBytes(relay)
                let junk = Junk(at: [primary], port: 5432)
                defer { junk.stop() }
                try junk.start()
                var most = 0
                try cluster.until("5000 are through", within: Arena.timeout) {
                    most = max(most, try Footprint.proportionalBytes(relay))
                    return junk.count >= 5000
                }
                print("junk at 5432: the relay grew by \((most - before) >> 10) kB")
                #expect(most <= before + Self.moreBytesOfRelay)
                #expect(try cluster.until(.writable, within: Arena.timeout).term == term)
                try clients.expect()

                try primary.losePower()
                let left = cluster.others(than: primary)
                let crowd = Junk(at: left, port: 5432)
                defer { crowd.stop() }
                try crowd.start()
                try cluster.until(.primary(isNot: primary.name), seenBy: left, within: Arena.timeout)
                try trial.writesGoOn()
                junk.stop()
                crowd.stop()
                try cluster.until("the relay has let go of them", within: .seconds(90)) {
                    try left.allSatisfy { try Processes.descriptors(of: $0.process(.relay)) < 100 }
                }
                try primary.returnPower()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }
    }
}
