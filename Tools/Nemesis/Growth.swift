internal import Lab
internal import Platform

/// Something that must not grow as long as a cluster runs, as it was read at one moment.
struct Gauge: Equatable {
    /// Of whom: "matriarchd of pg1".
    var owner: String
    /// Follows the number: "descriptors".
    var unit: String
    var value: Int
    /// By so much it may rise: caches fill up, and a busy moment leaves its mark.
    var allowance: Int
    /// Readings of two processes say nothing of each other.
    var process: Int32?

    /// Memory, descriptors and threads of each node's agent, guard and proxy.
    static func ofPrograms(_ cluster: Cluster) throws -> [Gauge] {
        try cluster.nodes.flatMap { node in
            try [ClusterNode.Part.agent, .guardian, .relay].flatMap { part in
                let process = try node.process(part)
                let readings = [
                    ("kB", try Footprint.proportionalBytes(process) >> 10, 12 << 10),
                    ("descriptors", try Processes.descriptors(of: process), 32),
                    ("threads", try Processes.threads(of: process), 4),
                ]
                return readings.map { unit, value, allowance in
                    Gauge(
                        owner: "\(part.rawValue) of \(node.name)", unit: unit, value: value,
                        allowance: allowance, process: process.pid)
                }
            }
        }
    }

    /// What each node keeps on its disk. The allowances are the bounds that the manual names: two files of
    /// events, `max_wal_size` with `wal_keep_size`, and the few sets of diverged WAL that are kept.
    static func ofDisks(_ cluster: Cluster) throws -> [Gauge] {
        try cluster.nodes.flatMap { node in
            let places = [
                ("state", node.stateDirectory, 3),
                ("WAL", node.dataDirectory + "/pg_wal", 1024 + 256),
                ("diverged WAL", node.dataDirectory + ".diverged", 1024),
            ]
            return try places.map { name, path, megabytes in
                Gauge(
                    owner: "disk of \(node.name)", unit: "kB of \(name)", value: try kilobytes(in: path),
                    allowance: megabytes << 10)
            }
        }
    }

    private static func kilobytes(in path: String) throws -> Int {
        guard Files.exists(path) else { return 0 }
        // A file that goes while it is counted makes du fail, but it still says the sum.
        let outcome = try Tool.attempt(["du", "-sk", path])
        guard let sum = Int(outcome.output.prefix(while: \.isNumber)) else {
            throw LabError("du \(path): \(outcome.error)")
        }
        return sum
    }
}

/// Two readings of the same gauges, held against each other.
struct Growth {
    private let pairs: [(before: Gauge, now: Gauge)]
    /// Programs that did not run all the time, and of which nothing can be said.
    let replaced: [String]

    init(from first: [Gauge], to last: [Gauge]) {
        let all = zip(first, last).map { (before: $0, now: $1) }
        pairs = all.filter { $0.before.process == $0.now.process }
        replaced = Set(all.filter { $0.before.process != $0.now.process }.map(\.now.owner)).sorted()
    }

    /// One for each owner.
    var lines: [String] {
        Dictionary(grouping: pairs, by: \.now.owner).sorted { $0.key < $1.key }.map { owner, pairs in
            "\(owner): " + pairs.map(Self.change).joined(separator: ", ")
        }
    }

    var complaints: [String] {
        pairs.filter { $0.now.value > $0.before.value + $0.before.allowance }.map { pair in
            "GREW: \(pair.now.owner): \(Self.change(pair))"
        }
    }

    private static func change(_ pair: (before: Gauge, now: Gauge)) -> String {
        "\(pair.before.value) to \(pair.now.value) \(pair.now.unit)"
    }
}
