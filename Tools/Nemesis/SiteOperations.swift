import Glibc
import Lab

/// A second repository, clones from a repository, zones, delayed standbys and standby clusters.
enum SiteOperations {
    static let all = [
        Operation(name: "second-repository", need: .repository) { try $0.closeSecondRepository() },
        Operation(name: "reinit-from-repository", need: .repository) { admin in
            let node = admin.draw(admin.cluster.others(than: try admin.cluster.primary()))
            try admin.scene.requireReplaceable(node)
            let before = admin.hasBackup ? "" : admin.takeBackup("full") + "; "
            try node.configure(["clone_from": "repository"])
            try node.signalAgent(SIGHUP)
            return before + "with clone_from = repository: \(admin.order(["reinit", node.name]))"
        },
        Operation(name: "zones", mayFollow: true) { admin in
            let zones = admin.cluster.nodes.map { _ in admin.draw(["a", "b", "c"]) }
            for (node, zone) in zip(admin.cluster.nodes, zones) { try node.configure(["zone": zone]) }
            return "the zones are \(zones.joined()); " + (try admin.replaceAgents(of: admin.cluster.nodes))
        },
        Operation(name: "delay", standsAlone: true) { try $0.switchOverBesideDelayedStandby() },
        Operation(name: "standby-cluster", standsAlone: true) { try $0.rehearseStandbyCluster() },
    ]
}

extension Operator {
    /// It stays until the repairing, so a loss that follows meets a repository with a gap.
    fileprivate func closeSecondRepository() throws -> String {
        let before = hasBackup ? "" : takeBackup("full") + "; "
        let place = cluster.repository + "-\(history.now)"
        let result = order(["backup", "configure", "--second-repository", place])
        guard result.isDone else { return before + "\(result)" }
        pendingCommands.append(PendingCommand(words: ["backup", "configure", "--second-repository", "off"]))
        try Tool.run(["chmod", "0", place])
        let text = try restore()
        try Tool.run(["chmod", "750", place])
        return before + "\(result); " + unannounced("while that is closed: " + text)
    }

    fileprivate func switchOverBesideDelayedStandby() throws -> String {
        let node = draw(cluster.others(than: try cluster.primary()))
        func tag(_ tags: String?) throws {
            try node.configure(["tags": tags])
            _ = try replaceAgents(of: [node])
            let isKnown = Condition("the tags of \(node.name) are known") {
                $0.member(node.name)?.tags.isEmpty == (tags == nil)
            }
            try cluster.until(isKnown, within: Scene.limit)
        }
        try tag("delay=5s")
        let result = order(["switchover"])
        try tag(nil)
        return unannounced("\(node.name) was delayed during \(result)")
    }

    /// The spare node follows the cluster through a switchover, and is promoted as a copy. It must have each
    /// row that was acknowledged before it had caught up.
    fileprivate func rehearseStandbyCluster() throws -> String {
        if upgradedTo != nil { return "the spare node has the former version" }
        let (spare, role) = (cluster.spares[0], "site_\(history.now)")
        _ = try cluster.primary().value("create role \(role) login replication password 'far'")
        let rules = order(try setting(rules: drawRules() + ["host replication \(role) all scram-sha-256"]))
        guard rules.isDone else { return "\(rules)" }
        try spare.configure(["cluster_name": "site", "peers": nil, "bootstrap_expect": "1"])
        try cluster.follow(cluster.nodes.map(\.address), port: 5433, as: role, password: "far", by: [spare])
        try spare.start()
        try cluster.untilFollowing([spare])
        let (result, began) = (order(["switchover"]), history.now)
        let end = try cluster.primary().value("select pg_current_wal_lsn()") ?? ""
        try cluster.until("the standby cluster has the WAL up to \(end)", within: Scene.limit) {
            (try? spare.value("select pg_last_wal_replay_lsn() >= '\(end)'")) == "t"
        }
        if spare.answer(to: ["cluster", "promote"], within: Self.timeout).refusal == nil {
            complaints.append("ACCEPTED: a standby cluster is promoted beside its running source")
        }
        try spare.demand(["cluster", "promote", "--copy"], within: Self.timeout)
        complaints += try InsertLoad().judge(
            Rollback.survivors(of: history.clientOperations, after: rollbacks), restoredFrom: began,
            Session(spare.entrance, within: .seconds(30)))
        try spare.stop()
        try spare.eraseEverything()
        let drop = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name ~ "
        for node in cluster.nodes { _ = try node.value(drop + "'^standby_'") }
        return "a standby cluster has followed through \(result), and was promoted"
    }
}
