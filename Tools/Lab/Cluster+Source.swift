extension Cluster {
    /// Makes a standby cluster of nodes that have not started yet, or gives one another source.
    ///
    /// - Parameter followers: all nodes but the spares when nil.
    public func follow(
        _ hosts: [String], port: Int = 5432, as role: String, password: String,
        by followers: [ClusterNode]? = nil
    ) throws {
        let file = directory + "/shared/source.password"
        try machine.write(password + "\n", to: file)
        let source = "host=\(hosts.joined(separator: ",")) port=\(port) user=\(role)"
        for node in followers ?? nodes {
            try node.configure(["standby_source": source, "standby_source_password_file": file])
        }
    }

    public func follow(_ patroni: PatroniCluster) throws {
        try follow(patroni.members.map(\.address), as: "replicator", password: LabSecrets.replicationPassword)
    }

    /// Waits until these nodes vote and stream, the leader from the source.
    ///
    /// - Returns: the leader.
    @discardableResult
    public func untilFollowing(_ living: [ClusterNode]? = nil) throws -> ClusterNode {
        let names = (living ?? nodes).map(\.name)
        let follows = Condition("\(names.joined(separator: ", ")) follow the source") { view in
            view.source?.streaming == true && view.leader.map(names.contains) == true
                && names.allSatisfy { view.member($0).map { $0.isHealthy && $0.voter } == true }
        }
        return try node(try until(follows, seenBy: living, within: .seconds(120)).leader ?? "")
    }
}
