import Glibc
import Lab

/// A second repository, clones from a repository, zones and delayed standbys.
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
    ]
}

extension Operator {
    /// It stays until the mending, so a loss that follows meets a repository with a gap.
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
}
