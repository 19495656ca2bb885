internal import Lab
internal import Platform

extension Operator {
    /// Types "Restore the whole cluster" of docs/operate/backup.md. The new cluster and each data directory
    /// that was set aside must have every acknowledged row.
    func restoreWholeCluster() throws {
        guard hasRepository, scene.hasDisks else { return }
        if !hasBackup { try insist(on: ["backup", "create"]) }
        let (primary, began) = (try cluster.primary(), history.now)
        let count = "select count(*) from nemesis_rows"
        let rows = try Session(primary.database, within: .seconds(30)).value(count) ?? "none"
        // A restore beside the cluster has the primary archive all that it has.
        try insist(on: ["backup", "verify"])
        desk = draw(cluster.nodes)
        for node in cluster.others(than: primary) + [primary] {
            try node.stop()
            let script = "cd \"$0\" && mkdir before && mv data state/state.? before"
            try Tool.run(cluster.machine.asPostgres + ["sh", "-c", script, node.ownVolume])
            try node.configure(["bootstrap_expect": node === desk ? "1" : nil])
        }
        let words = ["restore", "--latest", "--new-cluster", "--repository", cluster.repository]
        if let refusal = desk.answer(to: words, within: .seconds(1800)).refusal {
            return complaints.append("NOT RESTORED: \(words.joined(separator: " ")): \(refusal)")
        }
        try desk.start()
        try cluster.until(.whole([desk.name]), seenBy: [desk], within: Scene.limit)
        for node in cluster.others(than: desk) {
            if upgradedTo != nil { try node.configure(["postgres_bin_directory": programs]) }
            try node.start()
        }
        try cluster.until(cluster.isWhole, within: Scene.limit)
        complaints += try InsertLoad().judge(
            Rollback.survivors(of: history.clientOperations, after: rollbacks), restoredFrom: began,
            Session(desk.database, within: .seconds(30)))
        for node in cluster.nodes {
            let found = try ask(count, ofDataSetAsideOn: node)
            if found.contains("count = \"\(rows)\"") { continue }
            complaints.append("NO WAY BACK: \(node.name) had \(rows) rows, and its old data says: \(found)")
        }
        printLine("a new cluster is restored on \(desk.name), and the old data opens on each machine")
    }

    private func ask(_ question: String, ofDataSetAsideOn node: ClusterNode) throws -> String {
        let script = #"""
            rm -f "$1/standby.signal"
            echo "$2" | "$0" --single -D "$1" -c archive_mode=off -c max_replication_slots=200 app
            """#
        let outcome = try node.runWithVolume(
            ["sh", "-c", script, programs + "/postgres", node.volume + "/before/data", question],
            within: Scene.limit)
        return outcome.output + outcome.error.suffix(600)
    }
}
