/// A cluster and its standby cluster, set up as the manual's drill says.
public struct TwoSites {
    public let first: Cluster
    public let second: Cluster

    private static let (role, password) = ("site", "far away")
    private static let timeout = Duration.seconds(180)

    /// Starts both, and returns when the second follows the first.
    ///
    /// - Parameter make: is called for the second when the first runs, so that it gets other addresses.
    public init(_ make: () throws -> Cluster) throws {
        let first = try make()
        try first.start()
        try first.until(first.isWhole, within: Self.timeout)
        _ = try first.primary().value(
            "create role \(Self.role) login replication password '\(Self.password)'")
        try Self.admit(at: first)
        let second = try make()
        (self.first, self.second) = (first, second)
        try nameSource(of: second)
        try second.start()
        try second.untilFollowing()
        try Self.admit(at: second)
    }

    private static func admit(at site: Cluster) throws {
        let rules = "hostssl replication \(role) all scram-sha-256\nhost all all all scram-sha-256\n"
        let file = site.directory + "/shared/rules"
        try site.machine.write(rules, to: file)
        _ = try site.nodes[0].demand(["access", "set", "--yes", file], within: timeout)
    }

    public func other(than site: Cluster) -> Cluster { site === first ? second : first }

    /// Sets `standby_source` at this site to the other one, for the next start of its agents.
    public func nameSource(of site: Cluster) throws {
        try site.follow(
            other(than: site).nodes.map(\.address), port: 5433, as: Self.role, password: Self.password)
    }

    /// The words of the command that demotes this site.
    public func demotion(of site: Cluster, password: String? = nil) throws -> [String] {
        let file = site.directory + "/shared/site.password"
        try site.machine.write((password ?? Self.password) + "\n", to: file)
        let hosts = other(than: site).nodes.map(\.address).joined(separator: ",")
        return [
            "cluster", "demote", "--source", "host=\(hosts) port=5433 user=\(Self.role)", "--password-file",
            file,
        ]
    }

    /// One leg of the drill.
    public func move(from site: Cluster) throws {
        _ = try site.nodes[site.nodes.count - 1].demand(
            try demotion(of: site) + ["--yes"], within: Self.timeout)
        _ = try other(than: site).nodes[0].demand(["cluster", "promote"], within: Self.timeout)
    }
}
