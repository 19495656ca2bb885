internal import Glibc
internal import Platform
internal import Postgres
internal import Supervision

/// Runs Postgres on a restored backup until it has replayed to the goal and was promoted, and stops it.
///
/// This Postgres admits no session and ends with the calling thread. All that belongs to the restore is on
/// its command line, so that no later start reads the repository.
struct RestoreReplay {
    private let restore: Restore
    private var instance: PostgresInstance { restore.instance }
    private var plan: RestorePlan
    /// The cluster may have raised `max_prepared_transactions` since the backup.
    private(set) var preparedLimit = 1000

    private var bufferMegabytes = 128

    /// Postgres' own limit for that setting, with room for the other backends.
    private static let mostPrepared = 256_000
    private static let mostLogBytes = 1 << 18

    init(_ restore: Restore) { (self.restore, plan) = (restore, restore.plan) }

    /// What the server log has said so far.
    struct ServerLog {
        private var splitter = LineSplitter()
        /// Its end.
        private(set) var bytes: [UInt8] = []
        /// The errors of Postgres and of pgBackRest, with their details; the newest last.
        private(set) var errors: [String] = []
        /// The highest segment that came from the archive, without its timeline.
        private(set) var segment = ""
        private(set) var lastCommit: RestoreTime?
        private(set) var hasStoppedAtTarget = false
        /// The record of a CREATE TABLESPACE that Postgres failed to replay.
        private(set) var tablespaceRecord: LSN?

        mutating func take(_ bytes: ArraySlice<UInt8>) {
            self.bytes += bytes
            if self.bytes.count > 2 * mostLogBytes { self.bytes.removeFirst(self.bytes.count - mostLogBytes) }
            for line in splitter.lines(after: bytes) { take(line: line) }
        }

        func says(_ words: String) -> Bool { errors.contains { $0.contains(words) } }

        private mutating func take(line: String) {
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
        // Another Postgres may run here, and little WAL touches few pages.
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
            } else if case .time(let time) = plan.goal, let end = plan.lastArchived,
                log.says("recovery ended before configured"), Self.end(of: log, control) ?? .zero >= end
            {
                // Postgres stops at a time only when it meets a later commit.
                plan.goal = .endOfArchive(end)
                outcome.notes.append(
                    "the restore includes every archived transaction, because none is later than the "
                        + "target, \(time)")
            } else {
                try RestoreTablespaces.unlock(in: instance.dataDirectory)
                try judge(log, exit, control)
                return try tablespaces.removeDropped()
            }
        }
    }

    /// After `run`: says that replay has stopped at a timestamp that is out of order, or may have.
    func earlyStop(after lastCommit: RestoreTime?, _ isWanted: () -> Bool) -> String? {
        guard case .time(let target) = plan.goal else { return nil }
        var order = CommitOrder(target: target, lastRestored: lastCommit ?? plan.consistentAt)
        do { try UnrestoredWAL(restore).read(into: &order, isWanted) } catch {
            return order.warning
                ?? "could not verify that all transactions up to the target time were restored. Check that "
                + "the restored data has the last changes that you expect. Verification failed with: \(error)"
        }
        return order.warning
    }

    /// The end of the last segment that came from the archive.
    private static func end(of log: ServerLog, _ control: ControlData) -> LSN? {
        start(ofSegment: log.segment, control).map { LSN($0.bytes + control.segmentBytes) }
    }

    /// - Returns: no exit if Postgres was promoted and then stopped cleanly.
    private func replay(
        _ control: ControlData, _ isWanted: () -> Bool, _ onProgress: (RestoreProgress) -> Void
    ) throws -> (ServerLog, ChildProcess.Exit?) {
        let arguments = ["-D", instance.dataDirectory] + ManagedSettings.asArguments(settings(control))
        let server = try PrivateServer.start(instance, arguments, keeping: 1 << 12)
        var (log, isStopping) = (ServerLog(), false)
        // After SIGQUIT the postmaster kills the children that do not obey within seconds.
        let exit = try server.finish(every: .milliseconds(50), stopping: (SIGQUIT, nil)) {
            // With `hot_standby` off, Postgres is ready only after the promotion.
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
            log.take($1)
        }
        try RestorePrefetch(restore: restore).end()
        guard let exit else { throw BackupError("the restore was stopped") }
        return (log, isStopping && exit.isSuccess ? nil : exit)
    }

    private static func start(ofSegment name: String, _ control: ControlData) -> LSN? {
        guard let high = UInt64(name.prefix(8), radix: 16), let low = UInt64(name.suffix(8), radix: 16)
        else { return nil }
        return LSN((high << 32) + low * control.segmentBytes)
    }

    /// Postgres takes a segment that it can't fetch for the end of the archive, so only the goal tells a
    /// hole from success.
    private func judge(_ log: ServerLog, _ exit: ChildProcess.Exit?, _ control: ControlData) throws {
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
            // Relative to the data directory, whose path may be too long for a socket.
            ("unix_socket_directories", "."), ("external_pid_file", restore.workDirectory + "/pid"),
            ("hba_file", restore.workDirectory + "/hba.conf"),
            ("ident_file", restore.workDirectory + "/ident.conf"),
            // A hot standby would need as many connections and workers as the primary had.
            ("hot_standby", "off"), ("max_connections", "20"), ("superuser_reserved_connections", "0"),
            ("max_wal_senders", "0"), ("max_prepared_transactions", String(preparedLimit)),
            ("shared_buffers", isTest ? "32MB" : "\(bufferMegabytes)MB"), ("fsync", isTest ? "off" : "on"),
            ("max_wal_size", "\(walMegabytes)MB"), ("wal_keep_size", "0"),
            ("autovacuum", "off"), ("restart_after_crash", "off"), ("log_line_prefix", ""),
            ("log_timezone", "UTC"), ("recovery_min_apply_delay", "0"), ("archive_cleanup_command", ""),
            ("recovery_end_command", ""), ("restore_command", restoreCommand(control)),
            ("recovery_target_action", "promote"),
            // The archive has no history file of the timeline on which archiving began.
            ("recovery_target_timeline", plan.timeline <= control.timeline ? "current" : "\(plan.timeline)"),
        ]
        let reserved = instance.version.major >= 16 ? [("reserved_connections", "0")] : []
        return RestoredCopy(instance).isolation + PrivateServer.messages + own + reserved + target
    }

    /// Postgres refuses even an empty target after another one, so ours comes last.
    private var target: [(String, String)] {
        let none = PrivateServer.noRecoveryTarget
        return switch plan.goal {
        case .time(let time):
            none + [("recovery_target_inclusive", "on"), ("recovery_target_time", "\(time)")]
        case .position(let lsn):
            none + [("recovery_target_inclusive", "off"), ("recovery_target_lsn", "\(lsn)")]
        case .endOfArchive: none
        }
    }

    /// Postgres runs it in the data directory. Segments that `RestoreTablespaces` changed come first.
    private func restoreCommand(_ control: ControlData) -> String {
        var bound = ""
        if case .endOfArchive(let end) = plan.goal {
            // The archive may grow meanwhile. A name is compared without its timeline.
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
