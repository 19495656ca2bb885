import Glibc
import Lab
import Platform

/// The part of `make bench` that sets `backup create` and `restore` beside pgBackRest by hand, which reads
/// the agent's settings file and so has the same options.
struct BackupBench {
    /// Of the database, in MB.
    var megabytes = 2048
    var runs = 3

    private static let timeout: Duration = .seconds(1800)

    func measure() throws {
        printLine("\nBackup and restore of \(megabytes) MB, beside pgBackRest by hand, \(runs) runs in turn:")
        let cluster = try Cluster(Cluster.Options(nodes: 1))
        let node = cluster.nodes[0]
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Self.timeout)
        try fill(node)
        try cluster.configureBackups(Cluster.noSchedule)
        let tool = try Self.pgBackRest(cluster)
        let copy = try RestoredPostgres(beside: node)
        var (backups, restores) = ((ours: Series(), hand: Series()), (ours: Series(), hand: Series()))
        for _ in 0..<runs {
            backups.hand.add(
                try timed { try Tool.run(tool + ["--type=full", "backup"], within: Self.timeout) })
            backups.ours.add(
                try timed { try node.demand(["backup", "create", "--type", "full"], within: Self.timeout) })
            restores.ours.add(
                try timed { try node.demand(copy.words(to: "--latest"), within: Self.timeout) })
            try checkAndRemove(copy)
            restores.hand.add(try timed { try restoreByHand(copy, tool, cluster) })
            try checkAndRemove(copy)
        }
        var table = Table(["", "matriarch", "by hand", "speed (target 0.95)"])
        for (name, times) in [("full backup", backups), ("restore, until it takes sessions", restores)] {
            let speed = times.hand.median.seconds / times.ours.median.seconds
            table.add([name, "\(times.ours)", "\(times.hand)", speed.rounded(toPlaces: 2)])
        }
        printLine(table.text)
        try cluster.destroy()
    }

    /// Rows of a kilobyte, of which a quarter is hexadecimal digits at random and the rest one letter.
    private func fill(_ node: ClusterNode) throws {
        let digits = (1...4).map { "encode(sha256(int8send(g * 4 + \($0))), 'hex')" }.joined(
            separator: " || ")
        let session = try Session(node.database, within: .seconds(5))
        try session.run(
            "create table big as select g, \(digits) || repeat('x', 712) as filler "
                + "from generate_series(1::bigint, \(megabytes * 1000)) g", within: Self.timeout)
        // Otherwise autovacuum would write during the runs.
        for statement in ["vacuum (freeze, analyze)", "checkpoint"] {
            try session.run(statement, within: Self.timeout)
        }
    }

    private static func pgBackRest(_ cluster: Cluster) throws -> [String] {
        let settings = cluster.nodes[0].runtimeDirectory + "/pgbackrest/pgbackrest.conf"
        guard let stanza = try Files.readText(settings).matches(of: #/\n\[(.+)\]\n/#).last?.1 else {
            throw LabError("\(settings) names no stanza")
        }
        return cluster.machine.asPostgres + [
            cluster.machine.pgBackRest, "--config=\(settings)", "--stanza=\(stanza)",
        ]
    }

    private func restoreByHand(_ copy: RestoredPostgres, _ tool: [String], _ cluster: Cluster) throws {
        let directory = copy.directory
        try Tool.run(
            tool + ["--pg1-path=\(directory)", "--archive-mode=off", "restore"], within: Self.timeout)
        let settings = [
            "hot_standby=off", "listen_addresses=", "port=\(copy.endpoint.port)",
            "unix_socket_directories=\(directory)", "hba_file=\(directory)/matriarch_hba.conf",
        ]
        let start = ["\(cluster.machine.postgresBin)/pg_ctl", "start", "-W", "-D", directory]
        let options = [
            "-l", directory + "/log.txt", "-o", settings.map { "-c \($0)" }.joined(separator: " "),
        ]
        try Tool.run(cluster.machine.asPostgres + start + options)
        try cluster.until("the restored Postgres takes sessions", within: Self.timeout) {
            (try? Session(copy.endpoint, within: .seconds(5))) != nil
        }
    }

    private func checkAndRemove(_ copy: RestoredPostgres) throws {
        let rows = try Session(copy.endpoint, within: .seconds(30))
            .value("select count(*) from big", within: Self.timeout)
        guard rows == String(megabytes * 1000) else { throw LabError("\(rows ?? "no") rows were restored") }
        try copy.remove()
    }

    private func timed(_ work: () throws -> some Any) rethrows -> Duration {
        // Nothing finds a disk that is still busy with what came before.
        Glibc.sync()
        let start = Moment.current
        _ = try work()
        return Moment.current - start
    }
}
