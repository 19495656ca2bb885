internal import Platform
internal import Supervision

/// Removes ALTER SYSTEM overrides of managed settings, and checks that a reload has taken effect.
struct SettingsReload {
    let context: OperationContext

    /// How soon a reload must show in a new session.
    private static let reloadTimeout = Duration.seconds(3)

    /// Resets managed keys that ALTER SYSTEM has set, because it overrides every file.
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

    /// - Parameter keys: known setting names, which need no quotes.
    func resetAutomatic(_ keys: [String], _ session: Connection) throws {
        let question = "select current_setting('allow_alter_system', true)"
        if try session.query(question, until: context.deadline).value == "off" {
            // Postgres then refuses to write the file, so the agent edits it.
            _ = try context.settings.cleanAutomaticFile(of: keys.contains)
            return
        }
        for key in keys { _ = try session.query("alter system reset \(key)", until: context.deadline) }
    }

    /// Waits until a new session shows this `synchronous_standby_names`. An older session would prove
    /// nothing.
    ///
    /// - Returns: a session that began after that one. The first may have seen the reload while the
    ///   postmaster was still signalling the others; this one could only begin when all had been signalled.
    func awaitSyncStandbys(_ expected: String) throws -> Connection {
        try awaitSyncStandbys(expected) { try context.openSession() }
        let session = try context.openSession()
        context.statusQuery.keep(session)
        return session
    }

    /// Waits until the session that `witness` returns shows this `synchronous_standby_names`.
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

    /// Errors in pg_hba leave the old rules in force. A line with a type was loaded, like `hostssl` while
    /// `ssl` is off, which has an error too.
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

/// The `synchronous_standby_names` that a session shows, and which load of the settings it comes from.
struct SyncStandbysInForce: Hashable, Sendable {
    let syncStandbys: String
    private let postmaster: String
    /// Any later reload may have brought another value and then the old one again.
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
