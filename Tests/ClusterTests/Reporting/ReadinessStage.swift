import FoundationEssentials
import Lab
import Testing

extension Condition {
    /// All members have proven that they are ready.
    static let allReady = Condition("all members are ready") { view in
        view.writable && view.members.allSatisfy { $0.ready == true }
    }

    static func notReady(_ node: ClusterNode, by check: String) -> Condition {
        Condition("the check \(check) of \(node.name) fails") { view in
            view.member(node.name)?.notReady?.contains { $0.check == check } == true
        }
    }
}

extension Cluster {
    /// Starts the cluster, and waits until it bears a loss and all members are ready.
    func startUntilReady() throws -> (primary: ClusterNode, standbys: [ClusterNode]) {
        try start()
        try until(bearsALoss, within: Arena.timeout)
        try untilCheckPasses()
        let primary = try primary()
        return (primary, others(than: primary))
    }

    func untilCheckPasses() throws {
        try until("status --check exits with 0", within: Arena.timeout) {
            try nodes[0].command("status", "--check").status == 0
        }
    }

    /// Runs a command as root in the node's network namespace.
    func run(_ words: [String], inNetworkOf node: ClusterNode) throws {
        let port = try #require(network?.ports.first { $0.address == node.address })
        try Tool.run(["nsenter", "--net=/run/netns/\(port.namespace)"] + words)
    }
}

extension ClusterNode {
    /// Expects that everything which reports on health names this fault of `member`.
    func expectEverywhere(_ text: String, of member: ClusterNode) throws {
        let check = try command("status", "--check")
        #expect(check.status == 1 && check.output.contains(text) && check.error.contains(text), "\(check)")
        for words in [
            ["status", member.name], ["explain"], ["doctor"], ["checks"], ["checks", "list", member.name],
        ] {
            let outcome = try command(words)
            #expect(outcome.output.contains(text), "\(words): \(outcome.output)")
            #expect(outcome.status == (["doctor", "checks"].contains(words[0]) ? 1 : 0), "\(words)")
        }
        #expect(try get("/ui").body.contains(text))
        let metric = try get("/metrics").body.split(separator: "\n").first {
            $0.hasPrefix("matriarch_member_ready{") && $0.contains("member=\"\(member.name)\"")
        }
        #expect(metric?.hasSuffix(" 0") == true, "\(metric ?? "no metric")")
    }

    /// Replaces the text of a file in the data directory, and returns the text before.
    @discardableResult
    func rewrite(_ name: String, _ change: (String) -> String) throws -> String {
        let path = "\(dataDirectory)/\(name)"
        let before = String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self)
        try Data(change(before).utf8).write(to: URL(filePath: path))
        return before
    }
}
