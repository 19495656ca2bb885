internal import Config
internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Starts a temporary Postgres on a restored backup, waits until it has replayed WAL up to the recovery
/// target and is promoted, and then stops it.
///
/// This Postgres accepts no connections, and dies when the calling thread exits. All recovery settings are
/// passed on its command line, so that no later start of the restored data reads from the repository.
struct RestoreReplay {
    private let restore: Restore
    private var instance: PostgresInstance { restore.instance }
    private var plan: RestorePlan
    /// The value of `max_prepared_transactions` for the replay. It starts high and is raised on demand,
    /// because the cluster may have raised that setting after the backup was taken.
    private(set) var preparedLimit = 1000

    private var bufferMegabytes = 128

    /// The highest value that is tried for `max_prepared_transactions`. It is Postgres' own limit on the
    /// number of backends, less some room for the other backends.
    private static let mostPrepared = 256_000
    private static let mostLogBytes = 1 << 18

    init(_ restore: Restore) { (self.restore, plan) = (restore, restore.plan) }

    /// The log of the temporary Postgres, and the facts about the replay that have been parsed from it so
    /// far.
    struct ServerLog {
        private var splitter = LineSplitter()
        /// The most recent part of the log's text.
        private(set) var bytes: [UInt8] = []
        /// The last three error lines from Postgres and pgBackRest, oldest first.
        private(set) var errors: [String] = []
        /// The name of the highest WAL segment that was fetched from the archive, without the first eight
        /// digits (the timeline); empty if none was fetched.
        private(set) var segment = ""
        private(set) var lastCommit: RestoreTime?
        private(set) var hasStoppedAtTarget = false
        /// The LSN of a CREATE TABLESPACE record that Postgres failed to replay; nil if there was no such
        /// failure.
        private(set) var tablespaceRecord: LSN?

        mutating func handleOutput(_ bytes: ArraySlice<UInt8>) {
            self.bytes += bytes
            if self.bytes.count > 2 * mostLogBytes { self.bytes.removeFirst(self.bytes.count - mostLogBytes) }
            for line in splitter.lines(after: bytes) { handleOutput(line: line) }
        }

        func says(_ words: String) -> Bool { errors.contains { $0.contains(words) } }

        private mutating func handleOutput(line: String) {
            if let match = line.prefixMatch(of: #/LOG:  restored log file "[0-9A-F]{8}([0-9A-F]{16})"/#) {
                segment = max(segment, String(match.1))
            } else if line.hasPrefix("LOG:  recovery stopping ") {
                hasStoppedAtTarget = true
            } else if let match = line.wholeMatch(of: #/LOG:  last completed transaction .* time (.*)/#) {
                lastCommit = try? RestoreTime.read(String(match.1)).time
            } else if let match = line.prefixMatch(of: #/CONTEXT:  WAL redo at (\S+) for Tablespace.CREATE/#)
            {
                tablespaceRecord = LSN(String(match.1))
            } else if ["FATAL:", "PANIC:", "ERROR:"].contains(where: { line.contains($0) }) {
                errors = (errors + [line.split(separator: " ").joined(separator: " ")]).suffix(3)
            }
        }
    }

    mutating func run(
        _ outcome: inout Restore.Outcome, _ isWanted: () -> Bool, _ onProgress: (RestoreProgress) -> Void
    ) throws {
        let control = try ControlData.read(instance)
        // `shared_buffers` is kept moderate, because another Postgres may run on this machine, and a small
        // amount of WAL touches only a few pages.
        let useful = min(try instance.memoryMegabytes / 8, Int(plan.start.behind(plan.end) >> 20))
        bufferMegabytes = max(bufferMegabytes, useful)
        let tablespaces = RestoreTablespaces(restore: restore, segmentBytes: control.segmentBytes)
        try Files.replace(restore.workDirectory + "/hba.conf", "local all all reject\n")
        try Files.replace(restore.workDirectory + "/ident.conf", "")
        try Files.replace(instance.data("recovery.signal"), "")
        try tablespaces.lock()
        var repaired: Set<LSN> = []
        preparedLimit = max(preparedLimit, control.required["max_prepared_transactions"] ?? 0)
        while true {
            let (log, exit) = try replay(control, isWanted, onProgress)
            try Files.replaceDurably(restore.logFile, log.bytes)
            outcome.lastCommit = log.lastCommit ?? outcome.lastCommit
            if let record = log.tablespaceRecord, repaired.insert(record).inserted {
                try tablespaces.redirect(createdAt: record)
            } else if log.says("maximum number of prepared transactions"), preparedLimit < Self.mostPrepared {
                preparedLimit = min(preparedLimit * 16, Self.mostPrepared)
            } else if case .time = plan.goal, let end = plan.lastArchived,
                log.says("recovery ended before configured"), Self.end(of: log, control) ?? .zero >= end
            {
                // Postgres treats a target time as reached only when it finds a later commit. The archive has
                // none, so the replay is repeated with the end of the archive as its target.
                plan.goal = .endOfArchive(end)
            } else {
                try RestoreTablespaces.unlock(in: instance.dataDirectory)
                try checkTargetReached(log, exit, control)
                return try tablespaces.removeDropped()
            }
        }
    }

    /// Returns a warning if the replay to a target time may have stopped too early: because the archive
    /// ended, because a timestamp in the WAL was out of order, or because this could not be checked. Returns
    /// nil otherwise. Call this method after `run`.
    func earlyStop(after lastCommit: RestoreTime?, _ isWanted: () -> Bool) -> String? {
        guard case .time(let target) = restore.plan.goal else { return nil }
        if case .endOfArchive = plan.goal {
            // The repository records when a segment arrived, which can be long after the segment was
            // completed. So only a later transaction would prove that the archive reaches the target.
            return "could not verify that the archive reaches the target, \(target), because it has no later "
                + "transaction. The restore includes every archived transaction, but lacks any that were "
                + "committed and not yet archived. Check that the restored data has the last changes that "
                + "you expect"
        }
        var order = MissedCommitDetector(target: target, lastRestored: lastCommit ?? plan.consistentAt)
        do { try UnrestoredWALReader(restore).read(into: &order, isWanted) } catch {
            return order.warning
                ?? "could not verify that all transactions up to the target time were restored. Check that "
                + "the restored data has the last changes that you expect. Verification failed with: \(error)"
        }
        return order.warning
    }

    /// Returns the end LSN of the last WAL segment that was fetched from the archive, or nil if none was
    /// fetched.
    private static func end(of log: ServerLog, _ control: ControlData) -> LSN? {
        start(ofSegment: log.segment, control).map { LSN($0.bytes + control.segmentBytes) }
    }

    /// Runs Postgres once, until it is promoted or fails.
    ///
    /// - Returns: The server log, and the exit status of Postgres. The status is nil if Postgres was promoted
    ///   and then shut down cleanly.
    private func replay(
        _ control: ControlData, _ isWanted: () -> Bool, _ onProgress: (RestoreProgress) -> Void
    ) throws -> (ServerLog, ChildProcess.Exit?) {
        let arguments = ["-D", instance.dataDirectory] + ManagedSettings.asArguments(settings(control))
        let server = try TemporaryPostgresServer.start(instance, arguments, keeping: 1 << 12)
        var (log, isStopping) = (ServerLog(), false)
        // A cancelled restore sends only SIGQUIT. The postmaster itself then kills any child process that has
        // not exited within a few seconds.
        let exit = try server.finish(every: .milliseconds(50), stopping: (SIGQUIT, nil)) {
            // Because `hot_standby` is off, Postgres reports that it is ready only after the promotion.
            let file = PostmasterFile(in: instance.dataDirectory)
            if !isStopping, file?.pid == server.pid, file?.isReady == true {
                try server.signal(SIGINT)
                isStopping = true
            }
            let reached = Self.start(ofSegment: log.segment, control).map { min($0, plan.end) } ?? plan.start
            onProgress(
                RestoreProgress(
                    phase: .replaying, bytes: plan.start.behind(reached),
                    totalBytes: plan.start.behind(plan.end)))
            return isWanted()
        } onOutput: {
            log.handleOutput($1)
        }
        try RestorePrefetch(restore: restore).end()
        guard let exit else { throw BackupError("the restore was stopped") }
        return (log, isStopping && exit.isSuccess ? nil : exit)
    }

    private static func start(ofSegment name: String, _ control: ControlData) -> LSN? {
        WALNames.segment(name, segmentBytes: control.segmentBytes).map {
            LSN($0.number * control.segmentBytes)
        }
    }

    /// Throws unless the replay reached the recovery target and Postgres then shut down cleanly.
    ///
    /// Postgres treats a segment that it cannot fetch as the end of the archive. So only the check for the
    /// target can distinguish a gap in the WAL from success.
    private func checkTargetReached(_ log: ServerLog, _ exit: ChildProcess.Exit?, _ control: ControlData)
        throws
    {
        let read = Self.end(of: log, control)
        var isReached = log.hasStoppedAtTarget
        if case .endOfArchive(let end) = plan.goal { isReached = (read ?? .zero) >= end }
        if isReached, exit == nil { return }
        var parts = ["the restore of backup \(plan.backup) failed: WAL replay did not reach \(plan.goal)"]
        if isReached { parts = ["Postgres failed after it had replayed the WAL for backup \(plan.backup)"] }
        if let read { parts.append("reading from the archive stopped at \(read)") }
        if let last = log.lastCommit { parts.append("the last replayed transaction is from \(last)") }
        parts += log.errors.isEmpty ? exit.map { ["Postgres ended with \($0)"] } ?? [] : log.errors
        throw BackupError(SecretSettings.hidden(in: parts.joined(separator: "; ")[...]))
    }

    private func settings(_ control: ControlData) -> [(String, String)] {
        let isTest = restore.purpose == .test
        let walMegabytes = max(isTest ? 512 : min(4 * bufferMegabytes, 4096), Int(control.segmentBytes >> 19))
        let own: [(String, String)] = [
            ("data_directory", instance.dataDirectory), ("listen_addresses", ""), ("port", "5432"),
            // The socket directory is given relative to the data directory, whose absolute path may be too
            // long for a Unix socket address.
            ("unix_socket_directories", "."), ("external_pid_file", restore.workDirectory + "/pid"),
            ("hba_file", restore.workDirectory + "/hba.conf"),
            ("ident_file", restore.workDirectory + "/ident.conf"),
            // With `hot_standby` on, Postgres would need as many connections and workers as the primary had.
            ("hot_standby", "off"), ("max_connections", "20"), ("superuser_reserved_connections", "0"),
            ("max_wal_senders", "0"), ("max_prepared_transactions", String(preparedLimit)),
            ("shared_buffers", isTest ? "32MB" : "\(bufferMegabytes)MB"), ("fsync", isTest ? "off" : "on"),
            ("max_wal_size", "\(walMegabytes)MB"), ("wal_keep_size", "0"),
            ("autovacuum", "off"), ("restart_after_crash", "off"), ("log_line_prefix", ""),
            ("log_timezone", "UTC"), ("recovery_min_apply_delay", "0"), ("archive_cleanup_command", ""),
            ("recovery_end_command", ""), ("restore_command", restoreCommand(control)),
            ("recovery_target_action", "promote"),
            // "current" avoids the need for a history file. The archive has none for the timeline on which
            // archiving began.
            ("recovery_target_timeline", plan.timeline <= control.timeline ? "current" : "\(plan.timeline)"),
        ]
        let reserved = instance.version.major >= 16 ? [("reserved_connections", "0")] : []
        return RestoredCopy(instance).isolation + TemporaryPostgresServer.messages + own + reserved + target
    }

    /// The `recovery_target…` parameters for the plan. The unused targets are cleared first and the real
    /// target comes last, because Postgres refuses to set any target, even an empty one, after another is
    /// set.
    private var target: [(String, String)] {
        let none = TemporaryPostgresServer.noRecoveryTarget
        return switch plan.goal {
        case .time(let time):
            none + [("recovery_target_inclusive", "on"), ("recovery_target_time", "\(time)")]
        case .position(let lsn):
            none + [("recovery_target_inclusive", "off"), ("recovery_target_lsn", "\(lsn)")]
        case .endOfArchive: none
        }
    }

    /// Returns the `restore_command` for the replay, which Postgres runs in the data directory. The command
    /// prefers the segments that `RestoreTablespaces` has modified, and fetches all others with pgBackRest.
    private func restoreCommand(_ control: ControlData) -> String {
        var bound = ""
        if case .endOfArchive(let end) = plan.goal {
            // The archive may grow during the restore, so the command refuses segments after the planned end.
            // It compares segment names without their timeline digits.
            let last = WALNames.segment(LSN(end.bytes - 1), timeline: 0, segmentBytes: control.segmentBytes)
            bound = #"name=%f; test "${name#????????}" '>' \#(last.suffix(16)) && exit 1; "#
        }
        let changed = RestoreTablespaces.changedSegments + "/%f"
        let words = ["--pg1-path=\(instance.dataDirectory)"] + RestorePrefetch(restore: restore).options
        let options = words.map(\.shellQuoted).joined(separator: " ").replacing("%", with: "%%")
        return bound + "if test -f \(changed); then cp \(changed) %p; else exec \(restore.tool.shellCommand) "
            + "\(options) archive-get %f %p; fi"
    }
}
