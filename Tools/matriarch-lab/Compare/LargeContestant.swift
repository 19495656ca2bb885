import Lab

/// What `LargeBench` needs of a product beyond the faults of the comparison.
protocol LargeContestant: Contestant {
    var dataDirectories: [String] { get }
    /// Returns a proxy on each machine that leads to the primary, and starts these proxies if necessary.
    func proxies() throws -> [Endpoint]
    /// Restarts the Postgres of each member as its manual has it, with one switchover.
    func restartAll(primary: Int, awaitingStrength: () throws -> Void) throws
    /// The time without writes that the product predicts.
    func forecast(of fault: Compare.Fault, primary: Int) throws -> Duration?
}

extension ClusterContestant: LargeContestant {
    convenience init(parameters: [String: String]) throws {
        try self.init()
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        try cluster.primary().demand(
            ["config", "set"] + parameters.map { "\($0)=\($1)" }, within: Arena.timeout)
        try restartAll(primary: 0) {}
    }

    var dataDirectories: [String] { cluster.nodes.map(\.dataDirectory) }

    func proxies() -> [Endpoint] { entrances }

    func restartAll(primary: Int, awaitingStrength: () throws -> Void) throws {
        try cluster.nodes[primary].demand(["restart", "--rolling"], within: .seconds(1800))
    }

    func forecast(of fault: Compare.Fault, primary: Int) throws -> Duration? {
        guard fault != .postmaster else { return nil }
        let words = fault == .switchover ? ["switchover", "--dry-run"] : ["explain"]
        let said = try cluster.nodes[primary].command(words + ["--json"]).output
        return said.firstMatch(of: #/"downtime_seconds" ?: ?([\d.]+)/#).flatMap { Double($0.1) }.map {
            .seconds($0)
        }
    }
}

extension PatroniCluster: LargeContestant {
    var dataDirectories: [String] { machines.all.map(\.dataDirectory) }

    func proxies() throws -> [Endpoint] { try members.indices.map { try startHAProxy(on: $0).endpoint } }

    func restartAll(primary: Int, awaitingStrength: () throws -> Void) throws {
        for (index, machine) in machines.all.enumerated() where index != primary {
            try control(["restart", "compare", machine.name, "--force"])
            try awaitingStrength()
        }
        try switchOver(from: primary)
    }

    func forecast(of fault: Compare.Fault, primary: Int) -> Duration? { nil }
}
