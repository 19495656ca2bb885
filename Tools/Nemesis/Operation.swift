internal import Glibc
internal import Lab
internal import Platform

/// Something that an operator does to a cluster, by the manual or by mistake, or that quietly happens to one
/// of its machines.
struct Operation: Sendable {
    /// Its line in the history.
    struct Record: Encodable {
        var operation: String
        var at: Int
        var what: String
    }

    enum Need {
        case twoMinors, newerMajor, repository

        /// What to do for it; nil when this run has it.
        func remedy(archives: Bool) -> String? {
            if self == .twoMinors {
                return (try? PostgresMinor.newer.version()) == nil ? "run scripts/fetch/postgres-minors" : nil
            }
            // That judge takes any second backup for the sign of a gap.
            if archives { return "leave --archive out" }
            if self == .repository {
                let isThere = Machine.newestPgBackRest != nil || Files.exists("/usr/bin/pgbackrest")
                return isThere ? nil : "install pgbackrest"
            }
            let major = Operation.newMajor
            guard let chosen = try? PostgresInstallation.chosen(), chosen.major < major else {
                return "choose a PG_MAJOR below \(major)"
            }
            let isThere =
                (try? PostgresInstallation.installed(major)) != nil && Machine.newestPgBackRest != nil
            return isThere ? nil : "run scripts/fetch/postgres \(major)"
        }
    }

    let name: String
    var need: Need?
    /// Whether it may come second in a round, on a cluster that the first one has harmed.
    var mayFollow = false
    /// Whether nothing but a promised loss may come between it and the repairing.
    var standsAlone = false
    /// Whether it makes other operations impossible for the rest of the run.
    var isFinal = false
    var needsDisks = false
    /// - Returns: what was done, in words.
    let act: @Sendable (Operator) throws -> String

    static let all =
        settings + rules + rotations + certificates + backups + disks + versions + members + quietFaults
        + SiteOperations.all

    /// Those that a run asks for and this machine can do; it says which it leaves out.
    ///
    /// - Throws: when one of those is asked for by name.
    static func possible(in options: Nemesis.Options) throws -> [Operation] {
        try all.filter { operation in
            guard options.only.isEmpty || options.only.contains(operation.name) else { return false }
            let noDisks = operation.needsDisks && !HangingDisk.isPossible ? "provide loop devices" : nil
            guard let remedy = noDisks ?? operation.need?.remedy(archives: options.archives) else {
                return true
            }
            if !options.only.isEmpty { throw LabError("\(operation.name) can't be done here: \(remedy)") }
            printLine("\(operation.name) is left out: \(remedy)")
            return false
        }
    }

    private static let rotations = [
        Operation(name: "rotate-secret", mayFollow: true) { admin in
            let result = admin.order(["secret", "rotate"])
            if result.isDone, !admin.hasOwnCertificate { try admin.trustTheAgents() }
            return "\(result)"
        },
        Operation(name: "rotate-replication-password", mayFollow: true) { admin in
            "\(admin.order(["password", "rotate", "replication"]))"
        },
        // The loads log in as that role, so it gets its password back at once.
        Operation(name: "rotate-operator-password") { admin in
            let file = admin.cluster.directory + "/shared/former.password"
            try admin.cluster.machine.write(admin.desk.entrance.password + "\n", to: file)
            let result = admin.order(["password", "rotate", "operator"])
            admin.auditor.look(on: admin.desk)
            try admin.insist(on: ["password", "rotate", "operator", "--password-file", file])
            return "\(result), and back"
        },
    ]

    private static let members = [
        Operation(name: "replace-member") { admin in
            let (node, isRemoved) = (admin.draw(admin.cluster.others(than: admin.desk)), admin.chance(0.4))
            var steps: [Operator.Result] = []
            if admin.scene.primary === node { steps.append(admin.order(["switchover"])) }
            if isRemoved { steps.append(admin.order(["member", "remove", "--yes", node.name])) }
            let said = steps.map(\.description)
            guard steps.allSatisfy(\.isDone) else { return said.joined(separator: "; ") }
            try admin.scene.replace(node)
            try node.returnPower()
            let text = admin.unannounced("an empty machine takes the place of \(node.name)")
            return (said + [text]).joined(separator: "; ")
        },
        Operation(name: "reinit") { admin in
            let node = admin.draw(admin.cluster.others(than: try admin.cluster.primary()))
            try admin.scene.requireReplaceable(node)
            return "\(admin.order(["reinit", node.name]))"
        },
        Operation(name: "rolling-restart", mayFollow: true) { "\($0.order(["restart", "--rolling"]))" },
        Operation(name: "replace-agent", mayFollow: true) { try $0.replaceAgents(of: [$0.scene.victim()]) },
        Operation(name: "replace-agents", mayFollow: true) { try $0.replaceAgents(of: $0.cluster.nodes) },
    ]

    private static let quietFaults = [
        Operation(name: "remove-shared-memory") { admin in
            let node = admin.scene.victim()
            let who = admin.scene.called(node)
            let count = try node.removeSharedMemory()
            return admin.unannounced("\(who) loses its \(count) files in /dev/shm")
        },
        Operation(name: "broken-line") { admin in
            let (node, word) = (admin.scene.victim(), MemberFiles.brokenWord)
            let line = admin.draw([
                "work_mem = = \(word)", "\(word) = on", "include '\(word).conf'", "ssl_ciphers = '\(word)'",
                "shared_preload_libraries = '\(word)'", "session_preload_libraries = '\(word)'",
            ])
            let (file, reloads) = (admin.draw(MemberFiles.settingsFiles), admin.chance(0.5))
            let text = "\(file) of \(admin.scene.called(node)) gets the line `\(line)`"
            try admin.files.append(line, to: file, of: node)
            if reloads { admin.files.reload(node) }
            return admin.unannounced(text + (reloads ? ", and is reloaded" : ""))
        },
    ]
}

extension Operator {
    /// As the package does it, and looks at the cluster meanwhile.
    func replaceAgents(of nodes: [ClusterNode]) throws -> String {
        func starts(_ node: ClusterNode) -> Int { node.log().ranges(of: " runs node=").count }
        let before = nodes.map(starts)
        let text = "SIGUSR2 replaces the agent of \(nodes.map(\.name).joined(separator: ", "))"
        for node in nodes { try node.signalAgent(SIGUSR2) }
        try cluster.until("the new agents run", within: Scene.limit) {
            auditor.look(on: desk)
            return zip(nodes, before).allSatisfy { starts($0) > $1 }
        }
        return text
    }
}
