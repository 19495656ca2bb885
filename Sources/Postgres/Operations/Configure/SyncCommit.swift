internal import Glibc
internal import Platform
internal import Supervision

/// Brings a primary's `synchronous_standby_names` into force, and proves that no process uses an older value
/// (docs/internals/durability.md: Synchronous commits).
///
/// A new session that shows the value proves nothing about two other users of it. Whether a commit waits at
/// all is a flag in shared memory, which the checkpointer sets when it handles the reload: seconds later when
/// it is busy. And each walsender releases waiting commits by the value that it read last.
struct SyncCommit {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    private static let doing = "applying synchronous_standby_names"
    /// A checkpointer that writes at full speed reads no settings until it is done.
    private static let flagTimeout = Duration.seconds(60)
    /// A commit that has not returned after this time may be waiting for standbys, so Postgres is asked.
    private static let commitTimeout = Duration.milliseconds(5)
    private static let senderTimeout = Duration.seconds(1)
    /// How long an open primary waits for standbys that are behind and still flush, as over a slow link.
    private static let backlogTimeout = Duration.seconds(10)
    private static let pollInterval = Duration.milliseconds(2)
    /// The timeout for statements that began with an unsafe `synchronous_commit`.
    private static let statementTimeout = Duration.seconds(10)
    private static let statementPollInterval = Duration.milliseconds(50)
    private static let probeName = PostgresInstance.applicationName + " probe"
    /// This record is transactional, so that its commit waits like any other.
    static let emptyRecord = "select pg_logical_emit_message(true, 'matriarch', '')"

    /// Applies the settings of a primary, and returns when every process uses the synchronous standbys.
    ///
    /// - Returns: an LSN that is past everything acknowledged under an older `synchronous_standby_names`.
    func reconcilePrimary(_ configuration: ManagedConfiguration, _ session: Connection) throws -> LSN {
        let syncStandbys = ManagedSettings.syncStandbys(configuration.synchronousStandbys)
        let placeholder = ManagedSettings.placeholderSyncStandbys
        let before = try SyncStandbysInForce(session, until: context.deadline)
        let isProven = context.verified.holds(before)
        // The cluster's settings are written first, because they may set `synchronous_commit`.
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
            try dropProbes(session)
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
        try dropProbes(fresh)
        return try flushed(fresh)
    }

    private func reload(_ session: Connection) throws {
        _ = try session.query("select pg_reload_conf()", until: context.deadline)
    }

    /// Reloads for a stricter `synchronous_commit`. The proof for the synchronous standbys stays valid,
    /// unless somebody else loaded another value meanwhile.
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

    /// Under a standby name that no member has, no commit can return. So a commit that is seen waiting proves
    /// the flag.
    ///
    /// Forced checkpoints would prove it too, but they are costly under heavy writes, and a checkpointer that
    /// is asked to hurry reads no settings until it is done.
    private func proveThatCommitsWait(
        _ configuration: ManagedConfiguration, _ level: CommitLevel, _ session: Connection, _ mustReload: Bool
    ) throws {
        // The probe connects before commits are blocked: they keep their sessions, and a full server refuses
        // logins.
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

    /// At the wraparound limit nothing commits, and the repair needs an open primary.
    ///
    /// A new session shows that the postmaster has signalled the checkpointer. That may have passed its
    /// look at signals before the first checkpoint, but not before the second.
    private func proveByCheckpoints() throws {
        let fresh = try SettingsReload(context: context).awaitSyncStandbys(
            ManagedSettings.placeholderSyncStandbys)
        for _ in 0..<2 { try checkpoint(fresh) }
    }

    private func checkpoint(_ session: Connection) throws {
        try session.checkpoint(isWanted: { (try? context.cancellation.check(Self.doing)) != nil })
    }

    /// Writes a record to the WAL and flushes it. That of a checkpoint needs no transaction ID.
    private func flushRecord(_ session: Connection) throws {
        do throws(PostgresError) { _ = try session.query(Self.emptyRecord, until: context.deadline) } catch {
            guard error.state == .limitExceeded else { throw error }
            try checkpoint(session)
        }
    }

    /// Puts the requested synchronous standbys in force without proof, because the next attempt may not be
    /// able to log in and end the wait.
    ///
    /// That loses nothing: until the operation succeeds, the previous set binds as well (protocol:
    /// Durability).
    private func liftPlaceholder(_ configuration: ManagedConfiguration, _ level: CommitLevel) throws {
        // A standby keeps the placeholder, and a Postgres that is started anew gets settings of its own.
        guard let postmaster = Postmaster.find(instance), !Files.exists(instance.standbySignal) else {
            return
        }
        _ = try context.settings.write(configuration, level)
        try postmaster.signal(SIGHUP)
    }

    /// On return, `probe` is the session whose commit waits.
    private func commitUntilOneWaits(on probe: inout Connection, seenBy watcher: Connection) throws {
        let limit = Deadline.after(Self.flagTimeout)
        while true {
            if try !comesBack(probe) {
                if try isSeenWaiting(probe, watcher, until: limit) { return }
                probe = try openProbe()
                // A refusal may come too late for `comesBack` each time.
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

    /// Commits on `probe`. The session is of no more use if the commit does not return in time.
    private func comesBack(_ probe: Connection) throws -> Bool {
        do throws(PostgresError) {
            _ = try probe.query(Self.emptyRecord, until: .after(Self.commitTimeout))
            return true
        } catch {
            if error.kind == .timedOut { return false }
            throw error
        }
    }

    /// Whether the commit under way on `probe` waits for standbys; false when it came to its end instead.
    private func isSeenWaiting(_ probe: Connection, _ watcher: Connection, until limit: Deadline) throws
        -> Bool
    {
        try Wait.run(limit.remaining, every: Self.pollInterval) { _ -> Bool? in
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

    /// Ends the probes that still wait, since nobody reads their answer.
    private func dropProbes(_ session: Connection) throws {
        _ = try session.query(
            """
            select pg_terminate_backend(pid) from pg_stat_activity
            where application_name = $1 and wait_event = 'SyncRep'
            """, [Self.probeName], until: context.deadline)
    }

    // MARK: the walsenders

    /// Waits until every walsender from before the reload has the new settings or is gone.
    ///
    /// A walsender reads settings at the top of its loop, before it reads replies. One that has read the
    /// reply to a record written after the reload therefore has the new value.
    ///
    /// - Parameter waitsForBacklog: false for a primary's first proof, which clients wait for.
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
        // A row differs from its earlier one by the position that the standby has flushed.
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

    /// Returns the walsenders that are still behind when the timeout expires.
    private func sendersBehind(
        _ session: Connection, _ values: [String], after timeout: Duration = senderTimeout
    ) throws -> [[String?]] {
        var rows = Connection.Rows()
        try Deadline.poll(for: timeout, every: Self.pollInterval) {
            rows = try session.query(SynchronousSettings.sendersBehind, values, until: context.deadline)
            return rows.cells.isEmpty
        }
        return rows.cells
    }

    private static func array(_ names: [String]) -> String {
        "{\(names.map { "\"\($0.lowercased())\"" }.joined(separator: ","))}"
    }

    // MARK: the level of commits

    /// Chooses `synchronous_commit` from the user's files: `remote_apply` is respected, and anything below
    /// `on` is overruled.
    private func commitLevel(
        _ configuration: ManagedConfiguration, _ session: Connection
    ) throws -> CommitLevel {
        let rows = try session.query(SynchronousSettings.commitLevels, until: context.deadline).cells
        func describe(_ row: [String?]) -> String { "synchronous_commit = \(row[0] ?? "") (\(row[1] ?? ""))" }
        if let automatic = rows.first(where: { $0[3] == "t" }), automatic[2] == "t" {
            // This is written first. Once the ALTER SYSTEM value is removed, only this shows that statements
            // may still use it.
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
        let weak = try session.query(SynchronousSettings.weakRoles, until: context.deadline).value ?? "0"
        if context.verified.isNews("roles", weak == "0" ? nil : weak) {
            context.note(
                "\(weak) roles or databases have a synchronous_commit weaker than 'on': their commits "
                    + "may be lost if the primary fails"
            )
        }
        return !isUnsafe && own?[0]?.lowercased() == "remote_apply" ? .remoteApply : .on
    }

    /// Whether running statements may commit with an unsafe `synchronous_commit`.
    private func isRising(to level: CommitLevel) throws -> Bool {
        if level == .asFilesSay { return false }
        if let own = try context.settings.commitLevel { return own == CommitLevel.rising.rawValue }
        var parameters = instance.localParameters
        // This session must not have the `synchronous_commit` of the agent's own sessions.
        parameters["options"]?.replace(SessionOptions.text(["synchronous_commit=local"]), with: "")
        let session = try instance.openSession(with: parameters, until: context.deadline)
        return try session.query(SynchronousSettings.isLevelUnsafe, until: context.deadline).value == "t"
    }

    /// A session reads settings only between statements, so a statement from before the reload commits with
    /// the old level, however late. Statements that take too long are ended.
    private func awaitOldStatements(since before: SyncStandbysInForce) throws {
        let session = try awaitReload(since: before)
        func statements() throws -> [[String?]] {
            try session.query(SynchronousSettings.statements, until: context.deadline).cells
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
                _ = try session.query(SynchronousSettings.endStatement, statement, until: context.deadline)
            }
            old.formIntersection(try statements())
        }
        if let left = old.first {
            throw PostgresError.refused(Self.doing, "process \(left[0] ?? "?") can't be terminated")
        }
        // Their commits may not be flushed yet. This record follows them and waits for the flush.
        try flushRecord(session)
    }

    /// Waits until a new session shows that the settings were loaded anew.
    ///
    /// - Returns: a session that began when all others had been told.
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
