import Glibc
import Lab

/// A clone by the agent, beside a copy by Postgres's own program.
struct CopyBench {
    /// Of the database that is copied, in MB; benchmarks/README.md has figures for 2048.
    var database = 2048
    var runs = 3

    private static let timeout: Duration = .seconds(600)
    /// Rows of about a kilobyte.
    private static let filler = "repeat('x', 968)"

    // MARK: a copy

    func measureClones() throws {
        printLine(
            "\nA copy of \(database) MB by the agent, beside pg_basebackup alone, \(runs) runs in turn:")
        // pg_basebackup alone has no certificate.
        let cluster = try filledCluster(tls: "off")
        let (source, copy) = (cluster.nodes[0], cluster.spares[0])
        var ours: [Duration] = []
        var plain: [Duration] = []
        for _ in 0..<runs {
            ours.append(try measureClone(cluster))
            // Neither finds a disk that is still busy with the other.
            Glibc.sync()
            plain.append(try copy.copyPlainly(source, within: Self.timeout))
        }
        printLine("  by the agent, from the order to the start of the copy: \(text(ours))")
        printLine("  pg_basebackup: \(text(plain))")
        let ratio = median(plain).seconds / median(ours).seconds
        printLine("  speed beside pg_basebackup: \(ratio.rounded(toPlaces: 2)) (target 0.95)")
        try cluster.destroy()
    }

    func measureTLS() throws {
        printLine("\nA clone of \(database) MB with tls on beside off, \(runs) runs in turn:")
        let clusters = try ["off", "on"].map(filledCluster)
        var times: [[Duration]] = [[], []]
        for _ in 0..<runs {
            for (place, cluster) in clusters.enumerated() { times[place].append(try measureClone(cluster)) }
        }
        let ratio = median(times[0]).seconds / median(times[1]).seconds
        printLine(
            "  on \(text(times[1])), off \(text(times[0])); speed beside off: \(ratio.rounded(toPlaces: 2))")
        for cluster in clusters { try cluster.destroy() }
    }

    /// The data compresses very well, which makes a restore quicker.
    func measureRepository() throws {
        guard Machine.isRoot else {
            return printLine("\nClones from the repository are left out: they need root")
        }
        printLine("\nA clone of \(database) MB from the repository and from a member, \(runs) runs in turn:")
        let cluster = try Cluster(Cluster.Options(nodes: 1, spares: 1))
        let (primary, copy) = (cluster.nodes[0], cluster.spares[0])
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Self.timeout)
        let session = try Session(primary.database, within: .seconds(5))
        try session.run(
            "create table big as select g, md5(g::text), repeat(' ', 930) "
                + "from generate_series(1, \(database * 1024)) g", within: Self.timeout)
        try session.run("vacuum freeze big", within: Self.timeout)
        try cluster.configureBackups(Cluster.noSchedule)
        try primary.demand(["backup", "create"], within: Self.timeout)
        try copy.countTraffic(from: [primary])
        var (times, sent): ([[Duration]], [Int]) = ([[], []], [0, 0])
        for _ in 0..<runs {
            for (place, origin) in ["repository", "member"].enumerated() {
                try copy.configure(["clone_from": origin])
                let before = try copy.countedTraffic()
                times[place].append(try measureClone(cluster))
                sent[place] += (try copy.countedTraffic() - before) / runs
            }
        }
        let ratio = median(times[0]).seconds / median(times[1]).seconds
        printLine("  repository \(text(times[0])), member \(text(times[1])): \(ratio.rounded(toPlaces: 2))")
        printLine(
            "  the primary sends \(sent[0] >> 20) MB and \(sent[1] >> 20) MB (targets: 1, and a twentieth)")
        try cluster.destroy()
    }

    /// One node with the database, and a spare one.
    private func filledCluster(tls: String) throws -> Cluster {
        let cluster = try Cluster(Cluster.Options(nodes: 1, spares: 1, settings: ["tls": tls]))
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Self.timeout)
        try fill("big", database, at: cluster.nodes[0])
        try Session(cluster.nodes[0].database, within: .seconds(5)).run("checkpoint", within: Self.timeout)
        return cluster
    }

    /// The spare node is cloned, and is empty again afterwards.
    private func measureClone(_ cluster: Cluster) throws -> Duration {
        let copy = cluster.spares[0]
        let before = copy.log().utf8.count
        Glibc.sync()
        try copy.start()
        try cluster.until(.replica(copy.name), seenBy: [cluster.nodes[0]], within: Self.timeout)
        let told = String(decoding: copy.log().utf8.dropFirst(before), as: UTF8.self)
        try copy.stop()
        try copy.eraseData()
        return try Self.lengthOfClone(in: told)
    }

    /// From the event of the order to the event of the start, by the agent's own log.
    private static func lengthOfClone(in log: String) throws -> Duration {
        func time(of word: String) -> Double? {
            log.split(separator: "\n").first { $0.contains(word) }.flatMap { line in
                let parts = line.prefix { $0 != "Z" }.drop { $0 != "T" }.dropFirst().split(separator: ":")
                let numbers = parts.compactMap { Double($0) }
                return numbers.count == 3 ? numbers[0] * 3600 + numbers[1] * 60 + numbers[2] : nil
            }
        }
        guard let began = time(of: "event=clone "), let ended = time(of: "event=start-standby ") else {
            throw LabError("the log tells of no copy:\n\(log.suffix(2000))")
        }
        // Over midnight the clock begins anew.
        return .milliseconds(Int64(((ended - began + 86400).truncatingRemainder(dividingBy: 86400)) * 1000))
    }

    // MARK: data and words

    private func fill(_ table: String, _ megabytes: Int, at node: ClusterNode) throws {
        try Session(node.database, within: .seconds(5)).run(
            "create table \(table) as select g, \(Self.filler) "
                + "from generate_series(1, \(megabytes * 1000)) g",
            within: Self.timeout)
    }

    private func median(_ values: [Duration]) -> Duration { values.sorted()[values.count / 2] }

    private func text(_ values: [Duration]) -> String {
        "\(median(values).forPeople) [\(values.map(\.forPeople).joined(separator: ", "))]"
    }
}
