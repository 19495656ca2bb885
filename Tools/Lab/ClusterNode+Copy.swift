internal import FoundationEssentials
internal import Glibc

/// Copies of a node that its agent does not make.
extension ClusterNode {
    /// A copy of another node's data by pg_basebackup alone, from here, as the agent would ask for it.
    ///
    /// - Returns: how long it took. The copy is removed.
    public func copyPlainly(_ source: ClusterNode, within limit: Duration) throws -> Duration {
        let target = directory + "/plain-copy"
        defer { try? FileManager.default.removeItem(atPath: target) }
        let connection =
            "host=\(source.address) port=5433 user=repluser password=\(LabSecrets.replicationPassword)"
        let start = Moment.current
        try Tool.run(
            place.prefix + installation.machine.asPostgres
                + [
                    "\(postgresBin)/pg_basebackup", "-D", target, "-d", connection, "-X", "stream", "-c",
                    "fast",
                ],
            within: limit)
        return Moment.current - start
    }

    /// Makes this spare machine a clone of a running one, as a hypervisor's snapshot does. Only the address
    /// differs, so `peers` still names the originals.
    public func becomeClone(of original: ClusterNode, among originals: [ClusterNode]) throws {
        try original.haltEverything()
        defer { original.signalEverything(SIGCONT) }
        try Tool.run(["cp", "-a", original.dataDirectory, original.stateDirectory, directory])
        try configure(["node_name": original.name, "peers": originals.map(\.address).joined(separator: ",")])
    }

    /// Takes the data away, and nothing of what the node remembers.
    public func eraseData() throws {
        if FileManager.default.fileExists(atPath: dataDirectory) {
            try FileManager.default.removeItem(atPath: dataDirectory)
        }
    }
}
