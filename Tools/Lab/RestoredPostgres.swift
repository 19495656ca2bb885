internal import FoundationEssentials
internal import Glibc
internal import Platform

/// A Postgres that was restored beside a node, in that node's directory.
public struct RestoredPostgres {
    public let directory: String
    /// Its unix socket, which is also reached from outside the node's network namespace.
    public let endpoint: Endpoint
    private let node: ClusterNode

    /// Only chooses the directory and a free port.
    public init(beside node: ClusterNode) throws {
        self.node = node
        directory = node.directory + "/restored"
        let port = (UInt16(6543)..<6643).first { port in
            SocketAddress(host: "127.0.0.1", port: port).flatMap { try? Sockets.listen(on: $0) }
                .map { close($0) } != nil
        }
        guard let port else { throw LabError("no port is free for a restored Postgres") }
        var endpoint = node.database
        (endpoint.address, endpoint.port) = (directory, Int(port))
        self.endpoint = endpoint
    }

    /// The words of `matriarch restore` that start it.
    public func words(to target: String...) -> [String] {
        ["restore"] + target + ["--directory", directory, "--port", String(endpoint.port)]
    }

    /// Stops it if it runs, and removes it.
    public func remove() throws {
        if Files.exists(directory + "/postmaster.pid") {
            let stop = ["\(node.postgresBin)/pg_ctl", "stop", "-m", "immediate", "-D", directory]
            try Tool.run(node.installation.machine.asPostgres + stop)
        }
        if Files.exists(directory) { try FileManager.default.removeItem(atPath: directory) }
    }
}

extension ClusterNode {
    /// Runs `matriarch`, and returns its output.
    ///
    /// - Throws: when it exits with another code than 0.
    @discardableResult
    public func demand(_ words: [String], within limit: Duration) throws -> String {
        let outcome = try command(words, within: limit)
        guard outcome.status == 0 else {
            throw LabError("matriarch \(words.joined(separator: " ")): \(outcome.status): \(outcome.error)")
        }
        return outcome.output
    }
}
