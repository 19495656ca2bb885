internal import Lab

/// Backups, and new versions of Postgres.
extension Operation {
    static let newMajor = 18

    static let backups = [
        Operation(name: "backup", need: .repository) { admin in
            admin.takeBackup(admin.hasBackup ? admin.draw(["full", "diff", "incr"]) : "full")
        },
        Operation(name: "restore-test", need: .repository) { admin in
            let before = admin.hasBackup ? "" : admin.takeBackup("full") + "; "
            return before + "\(admin.order(["backup", "verify"]))"
        },
        Operation(name: "restore", need: .repository) { admin in
            let before = admin.hasBackup ? "" : admin.takeBackup("full") + "; "
            return before + (try admin.restore())
        },
        Operation(name: "prepared-transaction", need: .repository) { admin in
            let before = admin.hasBackup ? "" : admin.takeBackup("full") + "; "
            return before + (try admin.restoreWithPreparedTransaction())
        },
        Operation(name: "slow-archive", need: .repository) { try $0.slowArchiveDown() },
        Operation(name: "plain-copy", need: .repository) { admin in
            // The copy runs on the programs that the cluster began with.
            guard admin.hasBackup, admin.upgradedTo == nil else { return "there is no backup to copy" }
            try admin.cluster.primary().archiveFromPlainCopy(
                of: admin.cluster, running: "create table copied ()")
            return "a copy archives a timeline of its own; \(admin.order(["switchover"]))"
        },
    ]

    static let versions = [
        Operation(name: "minor-update", need: .twoMinors) { admin in
            if let major = admin.upgradedTo { return "there is none of PostgreSQL \(major)" }
            let nodes = admin.chance(0.6) ? admin.cluster.nodes : [admin.scene.victim()]
            // Where there is nothing left to update, the update is taken back.
            let minor: PostgresMinor = admin.updated.isSuperset(of: nodes.map(\.name)) ? .older : .newer
            for node in nodes {
                try node.installMinorUpdate(to: minor)
                if minor == .newer {
                    admin.updated.insert(node.name)
                } else {
                    admin.updated.remove(node.name)
                }
            }
            let names = nodes.map(admin.scene.called).joined(separator: " ")
            let text = admin.unannounced("\(try minor.version()) is installed on \(names)")
            return admin.chance(0.3) ? "\(text); \(admin.order(["restart", "--rolling"]))" : text
        },
        Operation(name: "major-upgrade", need: .newerMajor, standsAlone: true, isFinal: true) { admin in
            try admin.upgrade(then: "finish") { admin.upgradedTo = newMajor }
        },
        Operation(name: "major-rollback", need: .newerMajor, standsAlone: true) { admin in
            let (began, wasRestorable) = (admin.history.now, admin.restorable.isOpen)
            return try admin.upgrade(then: "rollback") {
                if wasRestorable { admin.restorable.begin(at: admin.history.now) }
                admin.rollbacks.append(Rollback(major: newMajor, began: began, ended: admin.history.now))
            }
        },
    ]
}

extension Operator {
    func takeBackup(_ type: String) -> String {
        if !hasRepository {
            let result = order(
                ["backup", "configure", "--repository", cluster.repository] + Cluster.noSchedule)
            guard result.isDone else { return "\(result)" }
            hasRepository = true
        }
        let result = order(["backup", "create", "--type", type])
        if result.isDone {
            hasBackup = true
            restorable.begin(at: history.now)
        }
        return "\(result)"
    }

    /// Restores the latest state beside a member, and looks there for each row that was acknowledged before.
    func restore(then examine: (Session) throws -> Void = { _ in }) throws -> String {
        let (copy, began) = (try RestoredPostgres(beside: desk), history.now)
        let result = order(copy.words(to: "--latest"))
        if result.isDone {
            let session = try Session(copy.endpoint, within: .seconds(30))
            let clientOperations = Rollback.survivors(of: history.clientOperations, after: rollbacks)
            complaints += try InsertLoad().judge(clientOperations, restoredFrom: began, session)
            try examine(session)
        }
        try copy.remove()
        return "\(result)"
    }

    /// The backup knows a lower `max_prepared_transactions` than the WAL after it.
    fileprivate func restoreWithPreparedTransaction() throws -> String {
        func session() throws -> Session { try Session(desk.entrance, within: .seconds(30)) }
        let limit = Int(try session().value("show max_prepared_transactions") ?? "") ?? 0
        for words in [
            ["config", "set", "max_prepared_transactions=\(limit + 1)"], ["restart", "--rolling"],
        ] {
            let result = order(words)
            guard result.isDone else { return "\(result)" }
        }
        try session().run("begin; insert into nemesis_visits values ('half'); prepare transaction 'half'")
        let text = try restore { try $0.run("commit prepared 'half'") }
        try session().run("commit prepared 'half'")
        return "max_prepared_transactions is raised and a transaction is prepared; " + text
    }

    /// The archive stays slow until the repair, so a loss that follows meets a queue.
    fileprivate func slowArchiveDown() throws -> String {
        let primary = try cluster.primary()
        let session = try Session(primary.database, within: .seconds(30))
        try cluster.machine.write("", to: scene.slowMark)
        try cluster.until("the metrics show WAL that has waited for 5 s", within: Scene.limit) {
            pause(.seconds(1))
            try session.run("select pg_logical_emit_message(true, 'slow', ''); select pg_switch_wal()")
            let metrics = try primary.get("/metrics").body
            return metrics.contains(#/matriarch_archive_rpo_seconds\{.*\} (6[5-9]|[7-9]\d|\d{3})/#)
        }
        return unannounced("each push to the archive takes 8 s more")
    }

    /// conda-forge's new major may be older than Debian's newest minor, and then refuses its schema: 18.6
    /// does not know the column option `pg_attver` of 15.20. `MinorThenMajorTests` has packages that match.
    private func takeMinorUpdateBack(ifItRefuses words: [String]) throws {
        guard !updated.isEmpty,
            desk.answer(to: words + ["--dry-run"], within: Self.timeout).output.contains("pg_attver")
        else { return }
        for node in cluster.nodes where updated.contains(node.name) {
            try node.installMinorUpdate(to: .older)
        }
        updated = []
        _ = unannounced("the minor update is taken back")
        guard auditor.awaitRecovery() else { throw LabError("the cluster has not become green") }
    }

    /// Upgrades, and leaves the last step to the repair, so that the audit meets a cluster with a reserve.
    fileprivate func upgrade(then ending: String, whenDone: @escaping () -> Void) throws -> String {
        if let upgradedTo { return "the cluster runs PostgreSQL \(upgradedTo) already" }
        let programs = try PostgresInstallation.installed(Operation.newMajor).bin
        let words = ["upgrade", "--to", String(Operation.newMajor), "--bin-directory", programs]
        try takeMinorUpdateBack(ifItRefuses: words)
        // What `inside-postgres` has left may be a true obstacle.
        if scene.hasMisconfiguration,
            let no = desk.answer(to: words + ["--dry-run"], within: Self.timeout).refusal
        {
            return "the rehearsal has failed: \(no)"
        }
        var steps = hasRepository && chance(0.3) ? [try upgradeWithoutArchive(words)] : []
        let began = history.now
        let result = order(words + ["--yes"])
        guard result.isDone else { return (steps + ["\(result)"]).joined(separator: "; ") }
        hasBackup = false
        restorable.end(at: began)
        pendingCommands.append(PendingCommand(words: ["upgrade", ending, "--yes"], whenDone: whenDone))
        steps.append("\(result)")
        if hasRepository, chance(0.6) { steps.append(takeBackup("full")) }
        if ending == "rollback" {
            if chance(0.5) { steps.append(try outgrowTheReserve()) }
            hasBackup = false
            restorable.end(at: history.now)
        }
        return steps.joined(separator: "; ")
    }

    private func upgradeWithoutArchive(_ words: [String]) throws -> String {
        try Tool.run(["chmod", "0", cluster.repository])
        let refusal = desk.answer(to: words + ["--yes"], within: Self.timeout).refusal
        try Tool.run(["chmod", "750", cluster.repository])
        guard refusal != nil else { throw LabError("an upgrade went on while no WAL was archived") }
        _ = unannounced("the repository was closed")
        try insist(on: words + ["--dry-run"])
        return "refused while the repository is closed"
    }

    /// Sets what only the new version knows while the reserve is down, and asks for the rollback.
    private func outgrowTheReserve() throws -> String {
        guard let name = try cluster.primary().view().upgrade?.reserve else { return "there is no reserve" }
        let reserve = try cluster.node(name)
        desk = draw(cluster.others(than: reserve))
        try reserve.losePower()
        let result = order(["config", "set", "transaction_timeout=1h"])
        try reserve.returnPower()
        _ = unannounced("\(name) was away")
        guard result.isDone else { return "\(result)" }
        pendingCommands.append(PendingCommand(words: ["config", "reset", "transaction_timeout"]))
        try cluster.until("the rollback is refused for that setting", within: Scene.limit) {
            let answer = desk.answer(to: ["upgrade", "rollback", "--yes"], within: Self.timeout)
            guard let refusal = answer.refusal else { throw LabError("the rollback was not refused") }
            return refusal.contains("transaction_timeout")
        }
        return "\(result) while \(name) is away, and the rollback is refused"
    }
}
