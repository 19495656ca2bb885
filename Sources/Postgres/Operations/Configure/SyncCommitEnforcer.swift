internal import Glibc
internal import Platform
internal import Supervision

/// Applies `synchronous_standby_names` and `synchronous_commit` on a primary, and verifies that no Postgres
/// process still uses an older value (docs/internals/durability.md: Synchronous commits).
///
/// It is not enough that a new session shows the new `synchronous_standby_names`, because two kinds of
/// process may be slower. The checkpointer sets the flag in shared memory that decides whether commits wait
/// at all, and a busy checkpointer handles a reload seconds later. Each walsender releases waiting commits
/// according to the value that it read last.
///
/// The *placeholder* is a value of `synchronous_standby_names` that matches no standby, so that every
/// synchronous commit blocks.
struct SyncCommitEnforcer {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    private static let doing = "applying synchronous_standby_names"
    /// The longest wait for the checkpointer to set the flag that makes commits wait. It is long because a
    /// checkpointer that is writing at full speed does not reload its settings until the checkpoint ends.
    private static let flagTimeout = Duration.seconds(60)
    /// The time after which a test commit that has not returned may be waiting for standbys. The agent then
    /// checks the commit's wait event in `pg_stat_activity`.
    private static let commitTimeout = Duration.milliseconds(5)
    private static let senderTimeout = Duration.seconds(1)
    /// The longest time for which a primary that already accepts writes waits for standbys that lag but are
    /// still flushing WAL, for example over a slow link. After that, their walsenders are terminated.
    private static let backlogTimeout = Duration.seconds(10)
    private static let pollInterval = Duration.milliseconds(2)
    /// The longest wait for statements that began while `synchronous_commit` was weaker than `on`. After
    /// that, their sessions are terminated. The same timeout applies to waiting for a reload.
    private static let statementTimeout = Duration.seconds(10)
    private static let statementPollInterval = Duration.milliseconds(50)
    private static let probeName = PostgresInstance.applicationName + " probe"
    /// The SQL that writes an empty WAL record. The record is transactional, so its commit waits for
    /// synchronous standbys like any other commit.
    static let emptyRecord = "select pg_logical_emit_message(true, 'matriarch', '')"

    /// Applies the settings of a primary, and returns only when every Postgres process uses the new
    /// `synchronous_standby_names`.
    ///
    /// - Returns: An LSN beyond every commit that was acknowledged under an older
    ///   `synchronous_standby_names`.
    func reconcilePrimary(_ configuration: ManagedConfiguration, _ session: Connection) throws -> LSN {
        let syncStandbys = ManagedSettings.syncStandbys(configuration.synchronousStandbys)
        let placeholder = ManagedSettings.placeholderSyncStandbys
        let before = try SyncStandbysInForce(session, until: context.deadline)
        let isProven = context.verified.holds(before)
        // The cluster-wide settings are written first, because they may contain a `synchronous_commit` that
        // `commitLevel` must take into account.
        let isShared = try ClusterSettingsFile(instance: instance).write(configuration.settings)
        let wanted =
            syncStandbys.isEmpty && !configuration.isQuorum
            ? .asFilesSay : try commitLevel(configuration, session)
        let level = try isRising(to: wanted) ? .rising : wanted
        let mustReload =
            try SettingsReload(context: context).resetAutomaticSettings(session, configuration) || isShared
            || level == .rising
        var current = before.syncStandbys
        if !syncStandbys.isEmpty, !(isProven && !current.isEmpty) {
            try terminateTestCommits(session)
            try proveThatCommitsWait(configuration, level, session, mustReload || current != placeholder)
            current = placeholder
        }
        let changed = try context.settings.write(configuration, level)
        if changed || mustReload || current != syncStandbys { try reload(session) }
        let fresh = try SettingsReload(context: context).awaitSyncStandbys(syncStandbys)
        try SettingsReload(context: context).checkFiles(fresh)
        let after = try SyncStandbysInForce(fresh, until: context.deadline)
        if !syncStandbys.isEmpty, !(isProven && after == before) {
            try awaitSenders(fresh, configuration.synchronousStandbys, waitsForBacklog: isProven)
        }
        context.verified.note(after)
        if level == .rising {
            try awaitOldStatements(since: before)
            if try context.settings.write(configuration, wanted), wanted == .remoteApply {
                try reloadOnceMore(fresh, keeping: after)
            }
        }
        try terminateTestCommits(fresh)
        return try flushed(fresh)
    }

    private func reload(_ session: Connection) throws {
        _ = try session.query("select pg_reload_conf()", until: context.deadline)
    }

    /// Reloads the configuration again, to apply a stricter `synchronous_commit`. The verification of
    /// `synchronous_standby_names` (`proven`) is carried over to the new load, unless somebody else has
    /// reloaded the configuration or changed that setting in the meantime.
    private func reloadOnceMore(_ session: Connection, keeping proven: SyncStandbysInForce) throws {
        let isProven = try SyncStandbysInForce(session, until: context.deadline) == proven
        try reload(session)
        let now = try SyncStandbysInForce(try awaitReload(since: proven), until: context.deadline)
        if isProven, now.syncStandbys == proven.syncStandbys { context.verified.note(now) }
    }

    func flushed(_ session: Connection) throws -> LSN {
        let text = try session.query("select pg_current_wal_flush_lsn()", until: context.deadline).value
        guard let lsn = text.flatMap({ LSN($0) }) else {
            throw PostgresError.refused(
                Self.doing,
                "internal error: Postgres reported the WAL flush position '\(text ?? "")', which is not an "
                    + "LSN")
        }
        return lsn
    }

    // MARK: whether commits wait

    /// Verifies that the checkpointer has set the shared-memory flag that makes commits wait for standbys.
    /// This function sets `synchronous_standby_names` to a name that no standby has, and then makes test
    /// commits until it sees one of them waiting.
    ///
    /// Forced checkpoints would verify the flag too. However, they are expensive under a heavy write load,
    /// and a checkpointer that runs an immediate checkpoint does not reload its settings until it is done.
    private func proveThatCommitsWait(
        _ configuration: ManagedConfiguration, _ level: CommitLevel, _ session: Connection, _ mustReload: Bool
    ) throws {
        // Open the session for the test commits before commits are blocked. Blocked clients keep their
        // connections, so the server could soon reach `max_connections` and refuse the login.
        var probe = try openProbe()
        var strict = configuration
        strict.synchronousStandbys = .placeholder
        do {
            if try context.settings.write(strict, level) || mustReload { try reload(session) }
            try SettingsReload(context: context).awaitSyncStandbys(ManagedSettings.placeholderSyncStandbys) {
                session
            }
            do { try commitUntilOneWaits(on: &probe, seenBy: session) } catch let error as PostgresError
                where error.state == .limitExceeded
            {
                try proveByCheckpoints()
            }
        } catch {
            try liftPlaceholder(configuration, level)
            throw error
        }
    }

    /// Makes sure that the checkpointer has loaded the settings, by forcing two checkpoints. This is the
    /// fallback for a server at the transaction ID wraparound limit. No test commit is possible there, but
    /// the primary must still admit the operator who repairs it.
    ///
    /// A new session shows that the postmaster has signalled the checkpointer. The checkpointer may start the
    /// first checkpoint without having handled that signal, but it always handles the signal before the
    /// second.
    private func proveByCheckpoints() throws {
        let fresh = try SettingsReload(context: context).awaitSyncStandbys(
            ManagedSettings.placeholderSyncStandbys)
        for _ in 0..<2 { try checkpoint(fresh) }
    }

    private func checkpoint(_ session: Connection) throws {
        try session.checkpoint(isWanted: { (try? context.cancellation.check(Self.doing)) != nil })
    }

    /// Writes a record to the WAL and flushes it. At the transaction ID wraparound limit it runs a checkpoint
    /// instead, because a checkpoint record needs no transaction ID.
    private func flushRecord(_ session: Connection) throws {
        do throws(PostgresError) { _ = try session.query(Self.emptyRecord, until: context.deadline) } catch {
            guard error.state == .limitExceeded else { throw error }
            try checkpoint(session)
        }
    }

    /// Replaces the blocking placeholder in `synchronous_standby_names` with the requested standbys, after
    /// the verification has failed. This can't be left to the next attempt, which may be unable to log in, so
    /// that commits would stay blocked.
    ///
    /// No acknowledged write is put at risk. Until the operation succeeds, a failover takes the previous set
    /// of synchronous standbys into account as well (protocol: Durability).
    private func liftPlaceholder(_ configuration: ManagedConfiguration, _ level: CommitLevel) throws {
        // Do nothing unless Postgres is running as a primary. A standby keeps the placeholder, and the
        // settings of a stopped Postgres are written at its next start.
        guard let postmaster = Postmaster.find(instance), !Files.exists(instance.standbySignal) else {
            return
        }
        _ = try context.settings.write(configuration, level)
        try postmaster.signal(SIGHUP)
    }

    /// Makes test commits until `pg_stat_activity` shows one of them waiting for synchronous standbys. On
    /// return, `probe` is the session whose commit is waiting.
    private func commitUntilOneWaits(on probe: inout Connection, seenBy watcher: Connection) throws {
        let limit = Deadline.after(Self.flagTimeout)
        while true {
            if try !testCommitReturns(probe) {
                if try isSeenWaiting(probe, watcher, until: limit) { return }
                probe = try openProbe()
                // At the transaction ID wraparound limit, the error of each test commit may arrive only after
                // `testCommitReturns` has timed out. This query also needs a transaction ID, and so throws
                // that error.
                _ = try watcher.query("select pg_current_xact_id()", until: context.deadline)
            }
            try context.cancellation.check(Self.doing)
            guard !limit.isPast else {
                throw PostgresError.refused(
                    Self.doing,
                    "synchronous replication is not in effect yet, because Postgres is busy with a "
                        + "checkpoint")
            }
            Deadline.pause(Self.pollInterval)
        }
    }

    /// Makes a test commit on `probe`, and returns whether the commit finished within `commitTimeout`. If it
    /// did not, the session can't be used again.
    private func testCommitReturns(_ probe: Connection) throws -> Bool {
        do throws(PostgresError) {
            _ = try probe.query(Self.emptyRecord, until: .after(Self.commitTimeout))
            return true
        } catch {
            if error.kind == .timedOut { return false }
            throw error
        }
    }

    /// Returns whether the commit that is running on `probe` is waiting for synchronous standbys, as seen
    /// from the session `watcher`. It returns false if the commit finishes instead, or if `limit` passes
    /// first.
    private func isSeenWaiting(_ probe: Connection, _ watcher: Connection, until limit: Deadline) throws
        -> Bool
    {
        try ProgressTimeout.run(limit.remaining, every: Self.pollInterval) { _ -> Bool? in
            let row = try watcher.query(
                "select coalesce(wait_event, ''), state from pg_stat_activity where pid = $1",
                [String(probe.backend)], until: context.deadline
            ).first
            guard let row, row[1] == "active" else { return false }
            return row[0] == WaitEvent.syncRep.rawValue ? true : nil
        } ?? false
    }

    private func openProbe() throws(PostgresError) -> Connection {
        var parameters = instance.localParameters
        parameters["application_name"] = Self.probeName
        parameters["options"]? += SessionOptions.text(["synchronous_commit=on"])
        return try instance.openSession(with: parameters, until: context.deadline)
    }

    /// Terminates the sessions whose test commits are still waiting for standbys, because nobody will read
    /// their results.
    private func terminateTestCommits(_ session: Connection) throws {
        _ = try session.query(
            """
            select pg_terminate_backend(pid) from pg_stat_activity
            where application_name = $1 and wait_event = 'SyncRep'
            """, [Self.probeName], until: context.deadline)
    }

    // MARK: the walsenders

    /// Waits until every walsender that was running before the reload has loaded the new settings, and
    /// terminates those that take too long.
    ///
    /// A walsender reloads its settings at the top of its loop, before it reads the standby's replies. So
    /// this function writes a WAL record after the reload. A walsender that has received the confirmation of
    /// that record must have the new settings.
    ///
    /// - Parameter waitsForBacklog: Whether to wait longer for standbys that lag but make progress. It is
    ///   false for a primary's first verification, because clients are waiting for that one.
    private func awaitSenders(
        _ session: Connection, _ standbys: ManagedConfiguration.SynchronousStandbys, waitsForBacklog: Bool
    ) throws {
        let pids = try session.query("select pid from pg_stat_replication", until: context.deadline)
        let list = pids.firstColumn
        if list.isEmpty { return }
        try flushRecord(session)
        let mark = try flushed(session)
        let values = ["{\(list.joined(separator: ","))}", "\(mark)", Self.array(standbys.names)]
        let limit = Deadline.after(Self.backlogTimeout)
        var earlier = try sendersBehind(session, values, after: .zero)
        var late = try sendersBehind(session, values)
        // Each row contains the standby's flush LSN, so a row that has changed shows that the standby is
        // making progress.
        while waitsForBacklog, !late.allSatisfy(earlier.contains), !limit.isPast {
            try context.cancellation.check(Self.doing)
            (earlier, late) = (late, try sendersBehind(session, values))
        }
        for row in late {
            let name = row[1] ?? "?"
            context.note(
                "terminated the walsender of \(name), because that process did not apply a change of "
                    + "synchronous_standby_names")
            _ = try session.query("select pg_terminate_backend($1::int)", [row[0]], until: context.deadline)
        }
        if late.isEmpty { return }
        if let row = try sendersBehind(session, values).first {
            throw PostgresError.refused(
                Self.doing,
                "the walsender of \(row[1] ?? "?") has not applied the new synchronous_standby_names, "
                    + "and is still running")
        }
    }

    /// Waits up to `timeout` for all walsenders to confirm the new settings, and returns those that have not.
    /// Each row holds the PID, the application name and the standby's flush LSN.
    private func sendersBehind(
        _ session: Connection, _ values: [String], after timeout: Duration = senderTimeout
    ) throws -> [[String?]] {
        var rows = Connection.Rows()
        try Deadline.poll(for: timeout, every: Self.pollInterval) {
            rows = try session.query(SynchronousSettingQueries.sendersBehind, values, until: context.deadline)
            return rows.cells.isEmpty
        }
        return rows.cells
    }

    private static func array(_ names: [String]) -> String {
        "{\(names.map { "\"\($0.lowercased())\"" }.joined(separator: ","))}"
    }

    // MARK: the level of commits

    /// Chooses the value of `synchronous_commit` that the agent sets. If the user's configuration files say
    /// `remote_apply`, that value is kept. Otherwise the result is `on`, because with a weaker value a
    /// failover could lose acknowledged commits.
    private func commitLevel(
        _ configuration: ManagedConfiguration, _ session: Connection
    ) throws -> CommitLevel {
        let rows = try session.query(SynchronousSettingQueries.commitLevels, until: context.deadline).cells
        func describe(_ row: [String?]) -> String { "synchronous_commit = \(row[0] ?? "") (\(row[1] ?? ""))" }
        if let automatic = rows.first(where: { $0[3] == "t" }), automatic[2] == "t" {
            // Write the level `.rising` before removing the weak ALTER SYSTEM value. If the agent restarts in
            // between, only that level in the settings file shows that running statements may still use the
            // weak value.
            _ = try context.settings.write(configuration, .rising)
            try SettingsReload(context: context).resetAutomatic(["synchronous_commit"], session)
            context.note(
                "removed \(describe(automatic)): with that setting, commits would not wait for standbys")
        }
        let own = rows.first { $0[3] != "t" }
        let isUnsafe = own?[2] == "t"
        if context.verified.isNews("level", own.flatMap { isUnsafe ? describe($0) : nil }), let own {
            context.note(
                "the agent overrides \(describe(own)): with that setting, commits would not wait for "
                    + "standbys")
        }
        let weak =
            try session.query(SynchronousSettingQueries.weakRoles, until: context.deadline).value ?? "0"
        if context.verified.isNews("roles", weak == "0" ? nil : weak) {
            context.note(
                "\(weak) roles or databases have a synchronous_commit weaker than 'on': their commits "
                    + "may be lost if the primary fails"
            )
        }
        return !isUnsafe && own?[0]?.lowercased() == "remote_apply" ? .remoteApply : .on
    }

    /// Returns whether `synchronous_commit` is being raised from a value weaker than `on`, so that statements
    /// that are already running may still commit without waiting for standbys.
    private func isRising(to level: CommitLevel) throws -> Bool {
        if level == .asFilesSay { return false }
        if let own = try context.settings.commitLevel { return own == CommitLevel.rising.rawValue }
        var parameters = instance.localParameters
        // The agent's sessions normally set `synchronous_commit = local`. This session must not, because it
        // has to show the server's value.
        parameters["options"]?.replace(SessionOptions.text(["synchronous_commit=local"]), with: "")
        let session = try instance.openSession(with: parameters, until: context.deadline)
        return try session.query(SynchronousSettingQueries.isLevelUnsafe, until: context.deadline).value
            == "t"
    }

    /// Waits for the statements that were already running when `synchronous_commit` was raised, and
    /// terminates those that exceed `statementTimeout`. A session reloads its settings only between
    /// statements, so such a statement commits with the old, weaker value, however late it ends.
    private func awaitOldStatements(since before: SyncStandbysInForce) throws {
        let session = try awaitReload(since: before)
        func statements() throws -> [[String?]] {
            try session.query(SynchronousSettingQueries.statements, until: context.deadline).cells
        }
        var old = Set(try statements())
        let limit = Deadline.after(Self.statementTimeout)
        while !old.isEmpty, !limit.isPast {
            try context.cancellation.check(Self.doing)
            Deadline.pause(Self.statementPollInterval)
            old.formIntersection(try statements())
        }
        if !old.isEmpty {
            context.note(
                "the agent has raised synchronous_commit, and terminated \(old.count) running statements "
                    + "that began before the change. With the old value, they could have acknowledged "
                    + "writes that a failover would lose"
            )
            for statement in old {
                _ = try session.query(
                    SynchronousSettingQueries.endStatement, statement, until: context.deadline)
            }
            old.formIntersection(try statements())
        }
        if let left = old.first {
            throw PostgresError.refused(Self.doing, "process \(left[0] ?? "?") can't be terminated")
        }
        // The commits of the old statements may not be flushed yet. Flushing a later WAL record flushes them
        // too.
        try flushRecord(session)
    }

    /// Waits until a new session shows that the configuration has been reloaded since `before` was read.
    ///
    /// - Returns: A session that started after the postmaster had signalled the reload to all other
    ///   processes.
    private func awaitReload(since before: SyncStandbysInForce) throws -> Connection {
        let isReloaded = try Deadline.poll(for: Self.statementTimeout, every: Self.pollInterval) {
            try SyncStandbysInForce(try context.openSession(), until: context.deadline) != before
        }
        guard isReloaded else {
            throw PostgresError.refused(Self.doing, "Postgres did not reload its configuration in time")
        }
        return try context.openSession()
    }
}
