import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// Programs of others move an address by our checks, with the files that we ship for them.
    @Suite(
        "A virtual address", .tags(.clients), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct VirtualAddressTests {
        private static let address = "10.77.0.100"
        private static let manager = SourceTree.root + "/.build/vip-manager/usr/bin/vip-manager"

        @Test("keepalived keeps it where the primary is", .requiresTools("keepalived", "curl"))
        func keepalived() throws {
            try follow(by: "keepalived.conf") { file in
                let pids = ["--pid", "--vrrp_pid", "--checkers_pid"].flatMap { [$0, file + $0] }
                return ["keepalived", "-n", "-l", "-D", "-P", "-f", file] + pids
            }
        }

        @Test(
            "vip-manager keeps it where the primary is",
            .enabled(if: Files.exists(manager), "needs vip-manager 3; run: scripts/fetch/vip-manager"))
        func vipManager() throws { try follow(by: "vip-manager.yml") { [Self.manager, "--config", $0] } }

        private func follow(by file: String, _ command: (_ path: String) -> [String]) throws {
            try Arena.trial { cluster, trial in
                let keepers = try cluster.nodes.map { node in
                    try Keeper(of: Self.address, beside: node, by: file) {
                        try inside(node, cluster) + command($0)
                    }
                }
                defer { withExtendedLifetime(keepers) {} }
                func expectFollowed(_ occasion: String) throws {
                    try cluster.until("the address is the primary's \(occasion)", within: Arena.timeout) {
                        let primary = try cluster.primary()
                        return try cluster.nodes.allSatisfy {
                            try has(Self.address, $0, cluster) == ($0.name == primary.name)
                        }
                    }
                }
                try expectFollowed("at first")
                let lost = try cluster.primary()
                try lost.cut(.everything)
                try cluster.until(
                    .primary(isNot: lost.name), seenBy: cluster.others(than: lost), within: Arena.timeout)
                try cluster.until("one that is cut off gives it away", within: Arena.timeout) {
                    try !has(Self.address, lost, cluster)
                }
                try lost.heal()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
                try expectFollowed("after an isolation")
                let old = try cluster.primary()
                try old.order("switchover")
                try expectFollowed("after a switchover")
                #expect(try cluster.primary().name != old.name)
                try trial.writesGoOn()
            }
        }

        private func has(_ address: String, _ node: ClusterNode, _ cluster: Cluster) throws -> Bool {
            try Tool.run(inside(node, cluster) + ["ip", "-o", "address"]).contains(" \(address)/")
        }
    }
}

private func inside(_ node: ClusterNode, _ cluster: Cluster) throws -> [String] {
    let port = try #require(cluster.network?.ports.first { $0.address == node.address })
    return ["ip", "netns", "exec", port.namespace]
}

/// A program on a node's machine, with a file of `etc` but for address and device. Ends with its owner.
private final class Keeper {
    private let directory: TemporaryDirectory
    private let process: ChildProcess

    init(
        of address: String, beside node: ClusterNode, by file: String, _ command: (String) throws -> [String]
    )
        throws
    {
        directory = try TemporaryDirectory("keeper")
        let settings = try SourceTree.read(SourceTree.root + "/etc/" + file)
            .replacing("eth0", with: "herd0").replacing("10.0.0.100", with: address)
            .replacing("127.0.0.1", with: node.eyeAddress)
        process = try ChildProcess.spawn(
            executable: "/usr/bin/env", arguments: try command(directory.write(settings, to: file)),
            standardOutput: .discard, standardError: .discard)
    }

    /// Asked to end it takes its address and its children along.
    deinit {
        try? process.signal(SIGTERM)
        _ = process.wait()
    }
}
