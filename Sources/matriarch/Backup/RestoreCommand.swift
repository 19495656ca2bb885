import Backup
import Config
import Control
import Glibc
import Migration
import Platform
import Postgres
import Supervision

/// Implements `matriarch restore`. The restore runs in this process and not in the agent. The agent is only
/// asked for information, such as which backup repository to restore from.
struct RestoreCommand: Subcommand {
    /// The result of a restore, as `--json` prints it.
    private struct RestoreJSONOutput: Encodable {
        let backup: String
        let bytes: UInt64
        let target: String
        let timeline: Timeline
        let directory: String
        let port: UInt16?
        let assumedZone: String?
        let isDryRun: Bool
        var lastTransaction: String?
        var lines: [String] = []

        private enum CodingKeys: String, CodingKey {
            case backup, bytes, target, timeline, directory, port, lines
            case assumedZone = "assumed_zone"
            case isDryRun = "dry_run"
            case lastTransaction = "last_transaction"
        }
    }

    private typealias Problem = RepositoryArguments.BackupArgumentError

    let conversation: AgentClient
    let configuration: Configuration

    func run() -> ExitCode {
        do {
            try restore(try RestoreRequest(invocation))
            return .done
        } catch { return fail((error as? Problem)?.code ?? .refused, "\(error)" + barEmptyCluster()) }
    }

    /// Leaves the destination directory of a failed `--new-cluster` in place, even if it is empty. matriarchd
    /// then does not create an empty cluster on this node.
    ///
    /// - Returns: A line to append to the error; empty if this node could not create a cluster anyway.
    private func barEmptyCluster() -> String {
        guard invocation.has(.newCluster), !invocation.has(.dryRun), configuration.nodeKind == .data,
            configuration.bootstrapExpect != nil, case .success = Result(catching: checkNodeIsEmpty)
        else { return "" }
        let destination = RestoreDestination(instance.restoredDirectory)
        do {
            let user = try RestoreProcess.owner(configuration)
            try destination.make(for: (user.uid, user.gid))
            return "\nmatriarchd will not start here until a restore has succeeded, or \(destination.path) "
                + "is removed"
        } catch {
            return "\ndo not start matriarchd here, because it would create an empty cluster (\(error))"
        }
    }

    private var instance: PostgresInstance { PostgresInstance(configuration) }

    private func restore(_ request: RestoreRequest) throws {
        guard configuration.nodeKind == .data else {
            throw BackupError("this node is a \(configuration.nodeKind): run the restore on a data node")
        }
        if case .time(let time) = request.target {
            conversation.printLine(
                "restoring to \(time)" + (request.assumedZone.map { "; time zone assumed: \($0)" } ?? ""))
        }
        let destination = RestoreDestination(
            request.copy?.directory ?? instance.restoredDirectory)
        try check(request, destination)
        let own = request.repository == nil ? try askAgent() : nil
        let process = try RestoreProcess(configuration)
        RestoreProcess.catchSignals()
        if let own { return try restore(request, from: own, own.tool(on: instance), destination, process) }
        guard var repository = request.repository else { return }
        // pgBackRest's configuration contains the repository's credentials. It is therefore kept in memory
        // (/dev/shm) if possible, and is removed when the restore ends.
        let scratch =
            (Files.isDirectory("/dev/shm") ? "/dev/shm" : "/tmp") + "/matriarch." + SecureRandom.password()
        let nameless = PgBackRest(instance, stanza: "", directory: scratch)
        defer {
            do { try nameless.forget() } catch {
                CommandOutputRecorder.printToStderr(
                    "warning: could not remove \(scratch); remove it by hand: \(error)\n")
            }
        }
        repository.stanza = try stanza(in: repository, nameless)
        let tool = PgBackRest(instance, stanza: repository.stanza, directory: scratch)
        try tool.write(BackupPolicy(repository: repository, schedule: BackupSchedule()))
        try checkPassphrase(of: repository, tool)
        try restore(request, from: RestoreSource(repository, of: nil), tool, destination, process)
    }

    // MARK: Checks before anything is copied

    private func check(_ request: RestoreRequest, _ destination: RestoreDestination) throws {
        guard let port = request.copy?.port else {
            try checkNodeIsEmpty()
            guard configuration.bootstrapExpect == 1 else {
                let advice =
                    "set bootstrap_expect = 1 here, because the new cluster starts on this node "
                    + "alone. The other nodes join later"
                throw Problem(description: advice, code: .configuration)
            }
            return try destination.checkEmpty()
        }
        try destination.checkApart(from: instance, and: [configuration.stateDirectory])
        try destination.checkEmpty()
        let reserved = [
            configuration.postgresPort, configuration.proxyPort, configuration.proxyReadonlyPort,
            configuration.proxyPoolerPort, configuration.httpPort, configuration.peerPort,
        ]
        guard !reserved.contains(Int(port)), let address = SocketAddress(host: "127.0.0.1", port: port) else {
            throw BackupError("port \(port) is in use by the cluster: choose another")
        }
        do { close(try Sockets.listen(on: address)) } catch {
            throw BackupError("port \(port) can't be used on 127.0.0.1 (\(error.reason)): choose another")
        }
    }

    private func checkNodeIsEmpty() throws {
        let state = ["state.a", "state.b"].map { "\(configuration.stateDirectory)/\($0)" }
        if let file = state.first(where: Files.exists) {
            throw BackupError(
                "a new cluster needs an empty node, but matriarchd has run here (\(file) exists). "
                    + "If this node is not a member of any cluster, first stop matriarchd. Then move "
                    + "the files state.a and state.b out of that directory")
        }
        for directory in [configuration.dataDirectory, configuration.dataDirectory + ".adopted"] {
            try RestoreDestination(directory).checkEmpty()
        }
    }

    private func askAgent() throws -> RestoreSource {
        conversation.printLine("asking the primary to archive its newest WAL")
        let reply = conversation.ask(
            nil, invocation.arguments.filter { $0.key == .from }, as: RestoreSource.self,
            silence: .seconds(90))
        guard let source = reply.value else {
            let advice =
                reply.code == .unreachable ? " To restore without a running agent, use --repository" : ""
            throw Problem(description: (reply.failure ?? reply.code.meaning) + advice, code: reply.code)
        }
        if let why = source.whyNoMark ?? source.mark?.failure {
            CommandOutputRecorder.printToStderr(
                "warning: \(why). This does not stop the restore, but only WAL that is already in the "
                    + "archive can be restored\n")
        }
        return source
    }

    private func stanza(in repository: BackupRepository, _ tool: PgBackRest) throws -> String {
        try tool.write(BackupPolicy(repository: repository, schedule: BackupSchedule()))
        try tool.checkVersion()
        let names: [String]
        do { names = try tool.stanzas() } catch { throw error.explained(for: repository) }
        let own = BackupRepository.stanza(ofCluster: configuration.clusterName)
        if names.count == 1 || names.contains(own) { return names.count == 1 ? names[0] : own }
        if names.isEmpty { throw BackupError("\(repository.location) holds no backups") }
        throw BackupError(
            "\(repository.location) holds backups of several clusters "
                + "(\(names.joined(separator: ", "))): set cluster_name to one of them"
        )
    }

    /// Throws a clear error if the repository cannot be decrypted with the given passphrase. Without this
    /// check, `pgbackrest info` would report a wrong passphrase as a damaged file, and would quote the file's
    /// content.
    private func checkPassphrase(of repository: BackupRepository, _ tool: PgBackRest) throws {
        do throws(BackupError) {
            let file = "archive/\(repository.stanza)/archive.info"
            let text = try tool.run(
                ["repo-get", file], within: .seconds(120), isWanted: RestoreProcess.isWanted)
            if !text.contains("[db") { throw BackupError("\(file) can't be read", status: 95) }
        } catch {
            // Only exit status 95 indicates a decryption failure. After any other error, pgBackRest may still
            // be able to read its spare copy of archive.info.
            guard error.status == 95 else { return }
            let advice =
                "use --passphrase-file to give the passphrase that the repository was "
                + "created with, if it has one"
            throw BackupError("\(repository.location) can't be decrypted: \(advice)")
        }
    }

    // MARK: Running the restore

    /// - Parameter earlier: why the first repository can't serve the request, if `source` is the second.
    private func restore(
        _ request: RestoreRequest, from source: RestoreSource, _ tool: PgBackRest,
        _ destination: RestoreDestination, _ process: RestoreProcess, after earlier: String? = nil
    ) throws {
        if request.copy != nil, source.location.hasPrefix("/") {
            try destination.checkApart(from: instance, and: [source.location])
        }
        let chosen: (plan: RestorePlan, tool: PgBackRest, catalog: BackupCatalog)
        do {
            chosen = try source.plan(
                to: request.target, major: request.major,
                programsIn: invocation[.binDirectory], by: tool,
                isWanted: RestoreProcess.isWanted)
        } catch let error as BackupError {
            let failure = "\(source.location): \(error)"
            if let other = source.other, RestoreProcess.isWanted() {
                CommandOutputRecorder.printToStderr("warning: \(failure); trying \(other.location)\n")
                return try restore(
                    request, from: other, other.tool(on: instance), destination, process, after: failure)
            }
            if let earlier { throw BackupError("neither repository can be used. \(earlier). \(failure)") }
            throw request.repository.map(error.explained) ?? error
        }
        let plan = chosen.plan
        if let why = chosen.catalog.noteFailure, request.repository != nil {
            warnOfUnreadableRecord(why)
        }
        if let damage = plan.damage { CommandOutputRecorder.printToStderr("warning: \(damage)\n") }
        // The disk usage limit does not apply to `--new-cluster`. A new cluster has no clients to protect
        // yet, and this restore may be the only way to recover the data.
        let work = try RestoreDirectoryManager(
            "backup \(plan.backup) with \(request.targetFlag)", into: destination, by: process,
            beside: instance, diskLimit: request.copy == nil ? nil : diskLimit)
        try work.check(needing: plan.neededBytes)
        var receipt = RestoreJSONOutput(
            backup: plan.backup, bytes: plan.bytes, target: "\(plan.goal)", timeline: plan.timeline,
            directory: destination.path, port: request.copy?.port, assumedZone: request.assumedZone,
            isDryRun: invocation.has(.dryRun))
        conversation.printLine(
            "\(receipt.isDryRun ? "would restore" : "restoring") backup \(plan.backup) "
                + "(\(plan.bytes.byteSize)) into \(destination.path); WAL is replayed up to "
                + "\(plan.goal) on timeline \(plan.timeline)")
        if !receipt.isDryRun {
            let restore = Restore(
                plan, from: chosen.tool, into: destination.path, for: request.copy == nil ? .cluster : .copy)
            try work.run(log: restore.logFile) { isWanted in
                let meter = RestoreProgressPrinter(conversation)
                defer { meter.end() }
                let outcome = try restore.run(as: work.name, isWanted: isWanted, onProgress: meter.show)
                receipt.lastTransaction = outcome.lastCommit?.description
                let last = outcome.lastCommit.map { ["the last restored transaction was committed at \($0)"] }
                receipt.lines = outcome.notes + (last ?? [])
                if request.copy == nil, let note = chosen.catalog.note { try restore.keepRules(of: note) }
                receipt.lines +=
                    try request.copy.map { try start(restore, in: destination.path, port: $0.port) }
                    ?? adopt(destination.path, by: chosen.tool.instance)
            }
        }
        succeed(receipt, lines: receipt.lines)
    }

    private func warnOfUnreadableRecord(_ why: String) {
        CommandOutputRecorder.printToStderr(
            "warning: the file matriarch.json in the backup repository can't be read "
                + "(\(why)).\nWithout it, the access rules (pg_hba.conf) come from the backup, and may "
                + "be outdated.\nAlso, if a copy of this cluster has archived WAL to the same "
                + "repository, the restore may replay that copy's changes. Check the restored data "
                + "before you use it\n"
        )
    }

    /// The cluster's setting `disk_read_only_at`, which limits disk usage in percent, or nil if there is no
    /// limit. If the agent does not answer, the value comes from this node's configuration.
    private var diskLimit: Int? {
        conversation.ask(.status, as: StatusReport.self).value.map(\.diskReadOnlyAt)
            ?? configuration.diskReadOnlyAt
    }

    private func start(_ restore: Restore, in directory: String, port: UInt16) throws -> [String] {
        let copy = RestoredCopy(of: restore)
        try copy.start(port: Int(port))
        guard RestoreProcess.isWanted() else {
            try copy.stop()
            throw BackupError("the restore was interrupted")
        }
        try Restore.finish(in: directory)
        let (path, asUser) = (directory.shellWord, "runuser -u \(CurrentUser.name.shellWord) --")
        let local = "psql -h \(path) -p \(port) -U \(configuration.adminRole.shellWord) postgres"
        return [
            "the restored Postgres accepts connections on 127.0.0.1:\(port), with the passwords "
                + "that were valid at the restored point in time",
            "connect:  psql -h 127.0.0.1 -p \(port) -U \(configuration.operatorRole.shellWord) postgres",
        ] + (copy.socketDirectory == nil ? [] : ["or, without a password:  \(asUser) \(local)"]) + [
            "stop it:  \(asUser) \(copy.controlProgram.shellWord) stop -D \(path)",
            "after stopping it, remove the directory \(path). The Postgres log is "
                + "\(copy.logFile.shellWord)",
        ]
    }

    private func adopt(_ directory: String, by restoring: PostgresInstance) throws -> [String] {
        try instance.keepPrograms(of: restoring)
        let notes = try DataDirectoryCopyAdoption(of: directory, by: instance).run()
        try Restore.finish(in: configuration.dataDirectory + ".adopted")
        return notes + [
            "now start matriarchd on this node, and then on the other members, which join the new cluster",
            "set up a new backup repository for the new cluster, and leave the old repository unchanged",
        ]
    }
}
