internal import Lab

/// A round on one of the manual's layouts, with untouched settings. Clients write through port 5432 from the
/// first commit on, the primary's newest WAL reaches nobody, and its machine is lost. No acknowledged row may
/// be missing afterwards.
struct LayoutRound: Round {
    enum Layout: String, CaseIterable {
        case one, two, witness, three, adopted, restored, sites
        /// Three data nodes, of which one votes but can't be cloned.
        case incomplete
    }

    let layout: Layout
    /// Whether the primary is lost as soon as one standby streams, and not when all do.
    let isYoung: Bool

    private static let timeout = Duration.seconds(180)

    init(seed: UInt64) {
        let count = UInt64(Layout.allCases.count)
        (layout, isYoung) = (Layout.allCases[Int(seed % count)], seed / count % 2 == 1)
    }

    var names: [String] { [layout.rawValue] + (isYoung ? ["young"] : []) }

    func makeGround() throws -> DrillGround {
        switch layout {
        case .one: try DrillGround(.init(nodes: 1, placement: .namespaces))
        case .two: try DrillGround(.init(nodes: 2, placement: .namespaces))
        case .witness, .three, .incomplete: try DrillGround(.init(nodes: 3, placement: .namespaces))
        case .adopted, .restored: try DrillGround(.init(nodes: 1, spares: 2, placement: .namespaces))
        case .sites: try DrillGround(.init(nodes: isYoung ? 1 : 3, placement: .loopback))
        }
    }

    func play(on ground: DrillGround) throws {
        if layout == .sites { return try loseSite(ground) }
        let cluster = ground.cluster
        ground.members = cluster.nodes + cluster.spares
        try arrange(cluster)
        for node in ground.members { try node.start() }
        let first = try ground.primary()
        if layout == .incomplete { for node in [first, ground.others(than: first)[0]] { try node.heal() } }
        try Writer.prepare(first.entrance)
        let writer = Writer(through: ground.members.map(\.entrance))
        try writer.start()
        defer { writer.stop() }
        let standbys = ground.members.count - ([.witness, .incomplete].contains(layout) ? 2 : 1)
        try ground.until("the standbys stream") {
            let serving = (try? ground.primary().view())?.members.count { $0.role == "replica" && $0.serving }
            return writer.count > 20 && serving ?? 0 >= (isYoung ? min(standbys, 1) : standbys)
        }
        if !isYoung, ground.members.count == 3 { try awaitProtection(ground, by: standbys) }
        try losePrimary(ground, writer)
        writer.stop()
        try expectNothingLost(by: writer, at: try ground.primary())
        ground.say("the primary has the \(writer.count) acknowledged rows")
    }

    /// Gives the cluster the time to count its standbys. A cluster that does not is troubled all the same.
    private func awaitProtection(_ ground: DrillGround, by standbys: Int) throws {
        _ = try ground.happens(within: .seconds(20)) {
            guard let view = try? ground.primary().view() else { return false }
            return view.synchronous.standbys.count == standbys && view.members.allSatisfy(\.voter)
        }
    }

    private func losePrimary(_ ground: DrillGround, _ writer: Writer) throws {
        let primary = try ground.primary()
        try primary.cut(.replication)
        // Asynchronous commits go on meanwhile, and synchronous ones wait for longer than this.
        let before = writer.count
        _ = try ground.happens(within: .milliseconds(1500)) { writer.count > before + 50 }
        try primary.losePower()
        let isOwed = !isYoung && [.witness, .three, .adopted, .restored].contains(layout)
        let isReplaced = try ground.happens(within: .seconds(isOwed ? 60 : 12)) {
            ground.writablePrimary != nil
        }
        if isOwed, !isReplaced { throw LabError("no member has taken over from \(primary.name)") }
        ground.say("\(primary.name) is lost, and \(isReplaced ? "another member" : "nobody") takes over")
        try primary.heal()
        try primary.returnPower()
        let after = writer.count
        try ground.until("clients write again") { ground.writablePrimary != nil && writer.count > after + 20 }
    }

    private func expectNothingLost(by writer: Writer, at node: ClusterNode) throws {
        let lost = try writer.lost(readingFrom: node.entrance)
        guard lost.isEmpty else {
            throw LabError("\(lost.count) of \(writer.count) acknowledged rows are lost")
        }
    }

    /// Prepares the nodes for their first start.
    private func arrange(_ cluster: Cluster) throws {
        let (first, last) = (cluster.nodes[0], cluster.nodes[cluster.nodes.count - 1])
        if !cluster.spares.isEmpty { try first.configure(["bootstrap_expect": "1"]) }
        switch layout {
        case .one, .two, .three, .sites: break
        case .witness: try last.configure(["node_kind": "witness"])
        case .incomplete: for node in cluster.nodes { try node.cut(.replication) }
        case .adopted:
            try shell(
                "\(first.postgresBin)/initdb -k -U postgres -A scram-sha-256 --auth-local peer "
                    + "--pwfile ../shared/operator.password old && echo 'host all all all scram-sha-256' "
                    + ">> old/pg_hba.conf", on: first)
            _ = try first.demand(["adopt", first.directory + "/old"], within: Self.timeout)
        case .restored:
            try first.start()
            try cluster.until(.writable, within: Self.timeout)
            try cluster.configureBackups(Cluster.noSchedule)
            _ = try first.demand(["backup", "create"], within: Self.timeout)
            try first.stop()
            try shell("rm -r data state/state.?", on: first)
            _ = try first.demand(
                ["restore", "--latest", "--new-cluster", "--repository", cluster.repository],
                within: Self.timeout)
        }
    }

    private func shell(_ script: String, on node: ClusterNode) throws {
        let outcome = try node.run(["sh", "-c", "cd \(node.directory) && " + script], within: Self.timeout)
        guard outcome.status == 0 else { throw LabError("\(script): \(outcome.error)") }
    }

    /// The first site is lost, the second is promoted by force, and the first boots. The force has accepted
    /// the loss of earlier commits only, so the clients begin after it.
    private func loseSite(_ ground: DrillGround) throws {
        var made: [Cluster] = []
        let played = Result {
            let sites = try TwoSites {
                made.append(made.isEmpty ? ground.cluster : try Cluster(ground.cluster.options))
                return made[made.count - 1]
            }
            try sites.first.nodes.losePower()
            _ = try sites.second.nodes[0].demand(
                ["cluster", "promote", "--force", "--yes"], within: Self.timeout)
            try Writer.prepare(try sites.second.primary().entrance)
            try bootBeside(sites, ground)
        }
        for site in made.dropFirst() { try site.destroy() }
        try played.get()
    }

    private func bootBeside(_ sites: TwoSites, _ ground: DrillGround) throws {
        for node in sites.first.nodes { try node.returnPower() }
        try ground.until("the first site refuses clients") {
            do { _ = try sites.first.nodes[0].value("select", at: sites.first.entrances[0]) } catch {
                return "\(error)".contains("takes no writes")
            }
            throw LabError("the first site has let a client in beside its promoted standby cluster")
        }
        let writer = Writer(through: sites.first.entrances + sites.second.entrances)
        try writer.start()
        defer { writer.stop() }
        if try ground.happens(within: .seconds(12), { ground.writablePrimary != nil }) {
            throw LabError("the first site has opened beside its promoted standby cluster")
        }
        writer.stop()
        try expectNothingLost(by: writer, at: try sites.second.primary())
        ground.say("the first site stays closed, and the second has the \(writer.count) acknowledged rows")
    }
}
