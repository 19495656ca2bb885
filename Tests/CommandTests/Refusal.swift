import Lab
import Platform
import TestSupport
import Testing

/// A node of its own on a loopback address, for what goes wrong at the start.
struct LoneNode {
    static let timeout: Duration = .seconds(60)
    let cluster: Cluster
    var node: ClusterNode { cluster.nodes[0] }

    /// - Parameter lease: short, because an agent waits one out after each start.
    init(lease: String = "1s") throws {
        cluster = try Cluster(
            Cluster.Options(nodes: 1, placement: .loopback, settings: ["lease_duration": lease]),
            programs: Programs(directory: BuiltPrograms.directory))
    }

    /// Starts the agent and waits for it to give up.
    ///
    /// - Returns: how it ended and what it wrote since.
    func refusal() throws -> (exit: ChildProcess.Exit, words: String) {
        let before = node.log().count
        try node.start()
        let exit = try node.waitForAgent(within: LoneNode.timeout)
        return (exit, String(node.log().dropFirst(before)))
    }

    /// Bootstraps the cluster and stops the node again, so that there is something to spoil.
    func foundAndStop() throws {
        try node.start()
        try cluster.until(cluster.isWhole, within: LoneNode.timeout)
        try #require(try node.stop() == .status(0))
        try cluster.until("Postgres has ended") { !node.processes.contains { $0.command == "postgres" } }
    }

    func write(_ text: String, to path: String) throws {
        try SourceTree.write(text, to: path)
    }
}

extension Trait where Self == ConditionTrait {
    static var requiresCluster: Self {
        .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy")
    }
}
