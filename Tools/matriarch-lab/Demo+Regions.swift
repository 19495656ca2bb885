import Lab

/// `make demo-regions`: replicas everywhere, the leadership in one region, moved by one command.
extension Demo {
    private static let regions = ["scl", "scl", "scl", "ams", "ams", "ams", "atl", "ord", "syd"]

    func runRegions() throws {
        var options = Cluster.Options(nodes: Demo.regions.count, placement: .loopback)
        options.regions = Demo.regions
        let cluster = try Cluster(options)
        tell("Matriarch demo: nine nodes on this machine, as if they were in five regions. Three are in scl,")
        tell("where the primary and all votes are, three in ams, one each in atl, ord and syd.")
        tell("Everything is below \(cluster.directory) and goes away at the end.")
        chapter("Starting the agents; they find each other, found a cluster and clone it")
        try cluster.start()
        try cluster.until(cluster.isSettled, within: Demo.timeout * 2)
        try cluster.until(Demo.counts(in: "scl"), within: Demo.timeout)
        try show(cluster, "status")

        try Writer.prepare(cluster.nodes[0].entrance)
        let writer = Writer(through: cluster.entrances)
        chapter("Applications write, one in each region through its own port 5432")
        try writer.start()
        try cluster.until("the applications write") { writer.count > 300 }
        try readInSydney(cluster)
        try loseSydney(cluster, writer)
        for region in ["ams", "scl"] { try move(cluster, writer, to: region) }
        writer.stop()
        chapter("Was anything lost?")
        let lost = try writer.lost(readingFrom: try cluster.primary().entrance)
        tell("\(lost.count) of \(writer.count) acknowledged writes are missing.")
        try finish(cluster)
    }

    private func readInSydney(_ cluster: Cluster) throws {
        let node = cluster.nodes[Demo.regions.count - 1]
        try cluster.until("5434 of \(node.name) leads to its own Postgres", within: Demo.timeout) {
            let session = try Session(node.readers, within: .seconds(10))
            return try session.value("select host(inet_server_addr())") == node.address
        }
        tell("Reads need not travel: port 5434 of \(node.name) in syd leads to the replica there.")
    }

    private func loseSydney(_ cluster: Cluster, _ writer: Writer) throws {
        let node = cluster.nodes[Demo.regions.count - 1]
        chapter("The region syd is lost: kill -9 of all processes of \(node.name)")
        let start = Moment.current
        try node.losePower()
        let others = cluster.others(than: node)
        let isMissed = Condition("\(node.name) is missed") { $0.member(node.name)?.reachable == false }
        try cluster.until(isMissed, seenBy: others, within: Demo.timeout)
        try goesOn(cluster, writer)
        tell("The others miss it and go on. \(away(writer, since: start))")
        try node.returnPower()
        try cluster.until(.replica(node.name), within: Demo.timeout)
        tell("\(node.name) is back and follows.")
    }

    private func move(_ cluster: Cluster, _ writer: Writer, to region: String) throws {
        try cluster.until(cluster.isSettled, within: Demo.timeout)
        chapter("The leadership moves to \(region), by one command")
        let start = Moment.current
        try show(cluster, "region", "move", region)
        try goesOn(cluster, writer)
        tell(away(writer, since: start))
        try cluster.until(Demo.counts(in: region), within: Demo.timeout)
        try cluster.until(cluster.isSettled, within: Demo.timeout)
        try show(cluster, "status")
    }

    /// Voters and synchronous standbys are in the region, as many as it has.
    private static func counts(in region: String) -> Condition {
        Condition("votes and copies are in \(region)") { view in
            let voters = view.members.filter(\.voter)
            return view.writable && view.primaryRegion == region && voters.count == 3
                && voters.allSatisfy { $0.region == region } && view.synchronous.standbys.count == 2
        }
    }
}
