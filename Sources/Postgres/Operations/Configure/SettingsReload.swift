internal import Platform
internal import Supervision

/// Removes values that ALTER SYSTEM has set for the settings that the agent manages, and checks that a
/// configuration reload has taken effect.
struct SettingsReload {
    let context: OperationContext

    /// The time within which a new session must show the reloaded settings.
    private static let reloadTimeout = Duration.seconds(3)

    /// Resets every agent-managed setting that was set with ALTER SYSTEM, because `postgresql.auto.conf`
    /// overrides all other configuration files.
    ///
    /// - Returns: Whether any setting was reset.
    func resetAutomaticSettings(_ session: Connection, _ configuration: ManagedConfiguration) throws -> Bool {
        let rows = try session.query(
            """
            select distinct lower(name) from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
            """, until: context.deadline)
        let keys = rows.firstColumn.filter {
            context.settings.manages($0, under: configuration)
        }.sorted()
        if keys.isEmpty { return false }
        try resetAutomatic(keys, session)
        noteRemoved(keys)
        return true
    }

    /// Removes the given settings from `postgresql.auto.conf`.
    ///
    /// - Parameter keys: The names of the settings. They are put into SQL without quoting, so they must be
    ///   known setting names.
    func resetAutomatic(_ keys: [String], _ session: Connection) throws {
        let question = "select current_setting('allow_alter_system', true)"
        if try session.query(question, until: context.deadline).value == "off" {
            // With `allow_alter_system = off`, Postgres refuses ALTER SYSTEM, so the agent edits
            // `postgresql.auto.conf` directly.
            _ = try context.settings.cleanAutomaticFile(of: keys.contains)
            return
        }
        for key in keys { _ = try session.query("alter system reset \(key)", until: context.deadline) }
    }

    /// Waits until a new session shows the value `expected` for `synchronous_standby_names`. An existing
    /// session would not prove that the reload has reached the other processes.
    ///
    /// - Returns: A second new session. The first session may have seen the value while the postmaster was
    ///   still signalling the other processes. The second could only start after the postmaster had signalled
    ///   all of them.
    func awaitSyncStandbys(_ expected: String) throws -> Connection {
        try awaitSyncStandbys(expected) { try context.openSession() }
        let session = try context.openSession()
        context.statusQuery.keep(session)
        return session
    }

    /// Polls until the session that the closure `witness` returns shows the value `expected` for
    /// `synchronous_standby_names`. It throws if that does not happen within `reloadTimeout`.
    func awaitSyncStandbys(_ expected: String, by witness: () throws -> Connection) throws {
        var syncStandbys = ""
        try Deadline.poll(for: Self.reloadTimeout, every: .milliseconds(5)) {
            syncStandbys = try SyncStandbysInForce(try witness(), until: context.deadline).syncStandbys
            return syncStandbys == expected
        }
        guard syncStandbys == expected else {
            throw PostgresError.refused(
                "configuring Postgres",
                "synchronous_standby_names is '\(syncStandbys)' after the configuration reload, but should "
                    + "be '\(expected)'")
        }
    }

    /// Throws if the pg_hba file has an invalid line, because Postgres then silently keeps the old rules
    /// after a reload.
    ///
    /// A line is invalid if its `type` is null in `pg_hba_file_rules`. The `error` column is not a reliable
    /// sign: a `hostssl` line has an error while `ssl` is off, but is loaded nevertheless.
    func checkFiles(_ session: Connection) throws {
        let wrong = try session.query(
            "select line_number, error from pg_hba_file_rules where type is null limit 1",
            until: context.deadline)
        if let row = wrong.first {
            throw PostgresError.refused(
                "configuring Postgres", "pg_hba line \(row[0] ?? "?"): \(row[1] ?? "")")
        }
    }

    func noteRemoved(_ keys: [String]) {
        context.note(
            "removed settings that matriarchd manages from postgresql.auto.conf: "
                + "\(keys.joined(separator: ", "))"
        )
    }
}

/// The value of `synchronous_standby_names` that a session shows, together with the postmaster's start time
/// and the time of the last configuration load. Two equal values of this type mean that Postgres has neither
/// restarted nor reloaded in between.
struct SyncStandbysInForce: Hashable, Sendable {
    let syncStandbys: String
    private let postmaster: String
    /// The result of `pg_conf_load_time()`. It is part of the comparison because reloads could have changed
    /// `synchronous_standby_names` to another value and back again.
    private let loaded: String

    init(_ session: Connection, until deadline: Deadline) throws(PostgresError) {
        let row = try session.query(
            """
            select current_setting('synchronous_standby_names'), pg_postmaster_start_time(),
                   pg_conf_load_time()
            """, until: deadline
        ).first
        guard let row, let syncStandbys = row[0], let start = row[1], let loaded = row[2] else {
            throw PostgresError(.lost, "reading synchronous_standby_names", "no answer")
        }
        (self.syncStandbys, postmaster, self.loaded) = (syncStandbys, start, loaded)
    }
}
