internal import Glibc
internal import Lab

/// The backup repository of a run with `--archive`.
///
/// One backup is taken before the first fault and none by schedule, so the restore at the end needs every
/// segment of the run. A later backup would hide a gap before it.
struct Archive {
    let cluster: Cluster

    /// A restore replays the whole run.
    private static let limit: Duration = .seconds(1800)

    static let faults = [
        Fault(name: "archive-outage", least: .seconds(4), needsArchive: true) { scene in
            try scene.archive?.fail(at: scene.primary)
            return "the repository takes no WAL"
        },
        Fault(name: "archive-outage-and-loss", needsArchive: true) { scene in
            guard let primary = scene.primary else { return "there is no primary to lose" }
            try scene.requireReplaceable(primary)
            try scene.archive?.fail(at: primary)
            try scene.replace(primary)
            return "the repository takes no WAL, and then the machine of \(primary.name), the primary, is "
                + "lost with all that it held"
        },
    ]

    func begin() throws {
        try cluster.configureBackups(Cluster.noSchedule)
        try cluster.primary().demand(["backup", "create"], within: Scene.limit)
    }

    /// Closes the repository, and has the primary finish some segments that hold clients' writes.
    private func fail(at primary: ClusterNode?) throws {
        try setMode(0)
        guard let primary else { return }
        for _ in 0..<3 {
            pause(.milliseconds(300))
            // An earlier fault may keep it from answering.
            _ = try? Session(primary.database, within: .seconds(2)).run("select pg_switch_wal()")
        }
    }

    func repair() throws { if access(cluster.repository, F_OK) == 0 { try setMode(0o750) } }

    private func setMode(_ mode: mode_t) throws {
        guard chmod(cluster.repository, mode) == 0 else {
            throw LabError("chmod \(cluster.repository) failed")
        }
    }

    /// Restores the latest state beside the primary.
    ///
    /// - Parameter judge: returns the complaints about that Postgres.
    func judgeRestore(by judge: (Session) throws -> [String]) throws -> [String] {
        let primary = try cluster.primary()
        let copy = try RestoredPostgres(beside: primary)
        let start = Moment.current
        try primary.demand(copy.words(to: "--latest"), within: Self.limit)
        printLine("the latest state was restored in \((Moment.current - start).forPeople)")
        var complaints = try judge(try Session(copy.endpoint, within: .seconds(30)))
        try copy.remove()
        let list = try primary.demand(["backup", "list", "--json"], within: Scene.limit)
        let labels = Set(list.matches(of: #/\d{8}-\d{6}F(_\d{8}-\d{6}[DI])?/#).map(\.0))
        if labels.count != 1 {
            complaints.append("GAP: the cluster found it necessary to take another backup: \(list)")
        }
        return complaints.map { "after the restore: \($0)" }
    }
}
