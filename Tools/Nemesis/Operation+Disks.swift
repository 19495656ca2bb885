internal import Lab
internal import Platform

/// Disks that are nearly full, or full.
extension Operation {
    static let disks = [
        Operation(name: "restore-near-limit", need: .repository, needsDisks: true) { admin in
            let before = admin.hasBackup ? "" : admin.takeBackup("full") + "; "
            return before + (try admin.restoreNearTheLimit())
        },
        Operation(name: "full-standby", needsDisks: true) { try $0.fillStandby() },
    ]
}

extension Operator {
    /// The default of `disk_read_only_at`.
    private static let limitPercent: UInt64 = 95

    /// What a node may still write before it reaches a percentage of its disk.
    private func room(of node: ClusterNode, below percent: UInt64) throws -> Int {
        let space = try Files.space(at: node.ownVolume)
        return Int((space.used + space.free) / 100 * percent) - Int(space.used)
    }

    /// Leaves a member too little room below the limit, or just enough for a restore or a restore test.
    fileprivate func restoreNearTheLimit() throws -> String {
        let (filler, copy) = (desk.ownVolume + "/ballast", desk.ownVolume + "/copy")
        let (left, alarms) = (
            draw([100, 1150, 1600]) << 20, desk.log().ranges(of: "event=disk-read-only").count
        )
        let taken = try room(of: desk, below: Self.limitPercent - 1) - left
        try Tool.run(["fallocate", "--length=\(max(1, taken))", filler])
        var steps = [unannounced("\(scene.called(desk)) has at most \(left >> 20) MB left below the limit")]
        let restore = ["restore", "--latest", "--directory", desk.volume + "/copy", "--port", "6542"]
        steps += [["backup", "verify", "--node", desk.name], restore].map { "\(order($0))" }
        if Files.exists(copy + "/postmaster.pid") {
            try Tool.run(cluster.machine.asPostgres + [programs + "/pg_ctl", "stop", "-mi", "-D", copy])
        }
        try Tool.run(["rm", "-rf", copy])
        // The cluster's own WAL may have taken the room.
        if desk.log().ranges(of: "event=disk-read-only").count > alarms,
            try room(of: desk, below: Self.limitPercent - 1) > 0
        {
            complaints.append("READ-ONLY: a restore took the disk of \(desk.name) to the limit")
        }
        try Files.removeDurably(filler)
        return steps.joined(separator: "; ")
    }

    /// A standby fills with its own files and stops at a bulk load, which the operator then drops.
    fileprivate func fillStandby() throws -> String {
        let primary = try cluster.primary()
        let standby = draw(cluster.others(than: primary))
        try scene.requireReplaceable(standby)
        let filler = standby.ownVolume + "/data/base/1/999999"
        let taken = try room(of: standby, below: 100) - (1 << 20)
        // Its own writes may take the last bytes first.
        _ = try Tool.attempt(cluster.machine.asPostgres + ["fallocate", "--length=\(taken)", filler])
        let session = try Session(primary.database, within: .seconds(30))
        try session.run(
            """
            create table bulk (text text); alter table bulk alter text set storage plain;
            insert into bulk select repeat('x', 7000) from generate_series(1, 5000)
            """, within: Scene.limit)
        try session.run("drop table bulk", within: Scene.limit)
        // The wait for a clone doubles each time.
        try cluster.until("\(standby.name) is cloned", within: Self.timeout) { !Files.exists(filler) }
        return unannounced("\(standby.name) has filled its disk, and was cloned")
    }
}
