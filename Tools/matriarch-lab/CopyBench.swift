import Glibc
import Lab

/// A clone by the agent, beside a copy by Postgres's own program.
struct CopyBench {
    /// Of the database that is copied, in MB; benchmarks/README.md has figures for 2048.
    var database = 2048
    var runs = 3

    private static let patience: Duration = .seconds(600)
    /// Rows of about a kilobyte.
    private static let filler = "repeat('x', 968)"

    // MARK: a copy

    func measureClones() throws {
        say("\nA copy of \(database) MB by the agent, beside pg_basebackup alone, \(runs) runs in turn:")
        // pg_basebackup alone has no certificate.
        let herd = try filledHerd(tls: "off")
        let (source, copy) = (herd.nodes[0], herd.spares[0])
        var ours: [Duration] = []
        var plain: [Duration] = []
        for _ in 0..<runs {
            ours.append(try measureClone(herd))
            // Neither finds a disk that is still busy with the other.
            Glibc.sync()
            plain.append(try copy.copyPlainly(source, within: Self.patience))
        }
        say("  by the agent, from the order to the start of the copy: \(text(ours))")
        say("  pg_basebackup: \(text(plain))")
        let ratio = median(plain).seconds / median(ours).seconds
        say("  speed beside pg_basebackup: \(ratio.rounded(toPlaces: 2)) (target 0.95)")
        try herd.destroy()
    }

    func measureTLS() throws {
        say("\nA clone of \(database) MB with tls on beside off, \(runs) runs in turn:")
        let herds = try ["off", "on"].map(filledHerd)
        var times: [[Duration]] = [[], []]
        for _ in 0..<runs {
            for (place, herd) in herds.enumerated() { times[place].append(try measureClone(herd)) }
        }
        let ratio = median(times[0]).seconds / median(times[1]).seconds
        say("  on \(text(times[1])), off \(text(times[0])); speed beside off: \(ratio.rounded(toPlaces: 2))")
        for herd in herds { try herd.destroy() }
    }

    /// One node with the database, and a spare one.
    private func filledHerd(tls: String) throws -> Herd {
        let herd = try Herd(Herd.Options(nodes: 1, spares: 1, settings: ["tls": tls]))
        try herd.start()
        try herd.until(herd.isWhole, within: Self.patience)
        try fill("big", database, at: herd.nodes[0])
        try Session(herd.nodes[0].database, within: .seconds(5)).run("checkpoint", within: Self.patience)
        return herd
    }

    /// The spare node is cloned, and is empty again afterwards.
    private func measureClone(_ herd: Herd) throws -> Duration {
        let copy = herd.spares[0]
        let before = copy.log().utf8.count
        Glibc.sync()
        try copy.start()
        try herd.until(.replica(copy.name), seenBy: [herd.nodes[0]], within: Self.patience)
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

    private func fill(_ table: String, _ megabytes: Int, at node: HerdNode) throws {
        try Session(node.database, within: .seconds(5)).run(
            "create table \(table) as select g, \(Self.filler) "
                + "from generate_series(1, \(megabytes * 1000)) g",
            within: Self.patience)
    }

    private func median(_ values: [Duration]) -> Duration { values.sorted()[values.count / 2] }

    private func text(_ values: [Duration]) -> String {
        "\(median(values).forPeople) [\(values.map(\.forPeople).joined(separator: ", "))]"
    }
}
