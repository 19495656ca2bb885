import Lab

/// Disks that hang or are full under the primary's data.
extension Bench {
    /// Megabytes: of the whole disk, and what is left of it when it is about to be full.
    private static let (diskSize, left) = (800, 30)

    var diskFaults: [Fault] {
        [
            Fault(
                name: "disk hangs", inflict: timed { _, node in try disk(of: node).hang() },
                repair: { _, node in try disk(of: node).goOn() }, replaces: true, needsDisks: true),
            Fault(
                name: "disk full", inflict: fill, repair: { _, node in try disk(of: node).makeRoom() },
                replaces: true, needsDisks: true),
        ]
    }

    /// Each node's data on a disk of its own.
    func giveDisks(to cluster: Cluster) throws -> [HangingDisk] {
        try cluster.nodes.map { node in
            let disk = try HangingDisk(at: node.ownVolume, megabytes: Bench.diskSize)
            try node.makeDirectory(onVolume: "data")
            try node.configure(["data_directory": node.volume + "/data"])
            return disk
        }
    }

    private func disk(of node: ClusterNode) -> HangingDisk { HangingDisk(madeAt: node.ownVolume) }

    /// Begins with the last record that finds room.
    private func fill(_ cluster: Cluster, _ node: ClusterNode) throws -> Moment {
        let session = try Session(node.database, within: .seconds(5))
        let record = "select pg_logical_emit_message(false, 'junk', repeat('x', 1000000))"
        // The agent makes room by keeping less WAL, which may be enough for ever.
        for _ in 1...20 {
            try disk(of: node).fill(leaving: Bench.left << 10)
            for _ in 1...200 {
                let start = Moment.current
                guard (try? session.run(record, within: .seconds(30))) != nil else { return start }
            }
        }
        throw LabError("the disk of \(node.name) does not fill")
    }
}
