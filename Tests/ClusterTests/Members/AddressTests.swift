import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Names and addresses", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct AddressTests {
        private func readdress(_ node: ClusterNode, to address: String, in cluster: Cluster) throws {
            let script = "ip -4 addr flush dev herd0 && ip addr add \(address)/24 dev herd0"
            try cluster.run(["sh", "-c", script], inNetworkOf: node)
            for other in cluster.nodes {
                try cluster.run(["ip", "neigh", "flush", "all"], inNetworkOf: other)
            }
        }

        /// The first name of an address is not the member's, so a reverse look-up does not confirm it.
        private func publish(_ addresses: [String], in cluster: Cluster) throws {
            let lines = zip(addresses, cluster.nodes).map { "\($0) \($1.name).corp.test \($1.name)\n" }
            for node in cluster.nodes {
                // In place, since the file is mounted.
                let text = "127.0.0.1 localhost\n" + lines.joined() + String(repeating: "\n", count: 200)
                try Files.overwrite(node.directory + "/hosts", Array(text.utf8), mode: 0o644)
            }
        }

        /// Its name server never answers. A look-up there outlasts each wait of a test.
        private func clusterOfNames() throws -> Cluster {
            let cluster = try Arena.makeCluster(lease: .seconds(5))
            try publish(cluster.nodes.map(\.address), in: cluster)
            for node in cluster.nodes {
                try node.configure(["node_address": node.name, "peers": "pg1, pg2, pg3"])
                let server = "nameserver 10.77.0.53\noptions timeout:30 attempts:5\n"
                try cluster.machine.write(server, to: node.directory + "/resolv.conf", mode: 0o644)
                let silence = "ip neigh add 10.77.0.53 lladdr 02:00:00:00:00:53 dev herd0"
                try cluster.run(["sh", "-c", silence], inNetworkOf: node)
            }
            return cluster
        }

        @Test("Names need no reverse DNS, and without DNS agents restart, fail over and rejoin")
        func outageOfDNS() throws {
            try Arena.trial(on: try clusterOfNames(), once: .counted(2)) { cluster, trial in
                try publish([], in: cluster)
                for node in cluster.nodes {
                    try #require(try node.askForReplacement() == [])
                    try cluster.untilCheckPasses()
                }
                let old = try cluster.primary()
                try old.losePower()
                try cluster.until(.primary(isNot: old.name), seenBy: cluster.others(than: old))
                try trial.writesGoOn(through: cluster.others(than: old).map(\.entrance))
                try old.returnPower()
                try cluster.untilCheckPasses()
                try trial.expectNothingLost()
            }
        }

        @Test("A name that gets another address is followed", .tags(.slow)) func nameMoves() throws {
            try Arena.trial(on: try clusterOfNames(), once: .counted(2)) { cluster, trial in
                let addresses = ["10.77.0.11", "10.77.0.12", "10.77.0.13"]
                for (node, address) in zip(cluster.nodes, addresses) {
                    try readdress(node, to: address, in: cluster)
                }
                try publish(addresses, in: cluster)
                try trial.writesGoOn(through: cluster.entrances)
                try cluster.untilCheckPasses()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "The machines boot with other addresses, and go on by themselves", .tags(.slow),
            arguments: [[11, 12, 13], [1, 12, 13], [2, 3, 1]])
        func allMove(_ numbers: [Int]) throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let addresses = numbers.map { "10.77.0.\($0)" }
                try cluster.nodes.losePower()
                for (node, address) in zip(cluster.nodes, addresses) {
                    try readdress(node, to: address, in: cluster)
                    try node.configure(["node_address": address, "peers": addresses.joined(separator: ",")])
                }
                for node in cluster.nodes { try node.returnPower() }
                #expect(try cluster.until(cluster.isWhole).members.map(\.address) == addresses)
                try trial.writesGoOn(through: cluster.entrances)
                try cluster.untilCheckPasses()
                try trial.expectNothingLost()
            }
        }

        @Test("Copies of all machines elect nobody while an original answers", .tags(.slow))
        func copies() throws {
            let cluster = try Arena.makeCluster(spares: 3)
            try cluster.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try cluster.nodes.losePower()
            for (node, copy) in zip(cluster.nodes, cluster.spares) {
                try Tool.run(["cp", "-a", node.dataDirectory, node.stateDirectory, copy.directory])
                let peers = cluster.spares.map(\.address).joined(separator: ",")
                try copy.configure(["node_name": node.name, "peers": peers])
                try copy.start()
            }
            try cluster.nodes[0].returnPower()
            try cluster.until("the copies have had the time of several elections") {
                for copy in cluster.spares { try #require((try? copy.view())?.leader == nil) }
                return cluster.nodes[0].age ?? .zero > Arena.lease * 12
            }
            let told = try cluster.spares.map { try $0.command("explain").output }
            #expect(told[0].contains("this machine is a copy of pg1"), "\(told)")
            let original = try cluster.nodes[0].command("explain").output
            #expect(
                original.contains("pg1 does not confirm the change, because its peers setting does not list"),
                "\(original)")
            try cluster.destroy()
        }

        @Test("An address that a running member loses is named, and its new one is taken", .tags(.slow))
        func addressIsLost() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, _ in
                let primary = try cluster.primary()
                let node = cluster.others(than: primary)[0]
                try readdress(node, to: "10.77.0.12", in: cluster)
                try cluster.until("the primary names the cause") {
                    try primary.command("status", "--json").output.contains("no longer has the address")
                }
                try node.configure(["node_address": "10.77.0.12"])
                try #require(try node.askForReplacement() == [])
                try cluster.untilCheckPasses()
            }
        }
    }
}
