internal import Platform
internal import Supervision

/// Finds the tasks that remain for the operator after the last major upgrade, such as extension updates
/// (docs/internals/upgrade.md: What remains after an upgrade). Indexes that must be rebuilt are found by
/// `CollationCheck` instead.
struct UpgradeWorkCheck {
    /// The quoted names of the outdated extensions in each database.
    private var tour = DatabaseResultCache<[String]>()
    /// The extension updates that the last successful search found; nil if it found none. The value keeps
    /// being reported while Postgres can't be queried.
    private var extensionUpdates: RemainingWork?
    private var warning = ThrottledWarning()

    /// Adds the remaining tasks to `report`.
    ///
    /// - Parameter session: A session in the local Postgres, or nil if Postgres accepts no connection.
    mutating func run(_ session: Connection?, at instance: PostgresInstance, _ report: inout ReadinessReport)
    {
        do throws(PostgresError) {
            if let session { extensionUpdates = try findExtensionUpdates(session, at: instance) }
        } catch {
            // An outage needs no warning, because Postgres may simply have been stopped during the check.
            if !error.isOutage {
                warning.log("the check for outdated extensions failed", [("error", "\(error)")])
            }
        }
        let warnings = UpgradeNotes(instance, major: instance.version.major).remainingWork
        report.remainingWork += [extensionUpdates, warnings].compactMap { $0 }
    }

    private mutating func findExtensionUpdates(_ session: Connection, at instance: PostgresInstance)
        throws(PostgresError) -> RemainingWork?
    {
        let deadline = Deadline.after(ReadinessProbe.timeout)
        // The stored version must be older than the running version. After an upgrade that was abandoned or
        // rolled back, the two are equal and there is nothing to update.
        guard
            let former = try RoleSetting.upgradedFrom.read(by: session, until: deadline).flatMap({ Int($0) }),
            former < session.version.major,
            try session.query("select pg_is_in_recovery()", until: deadline).value == "f"
        else {
            tour.forget()
            return nil
        }
        let databases = try instance.databases(session, until: deadline).map(\.name)
        tour.run(databases, isGood: \.isEmpty) { database, _ throws(PostgresError) in
            let deadline = Deadline.after(ReadinessProbe.timeout)
            let question = """
                select quote_ident(name) from pg_available_extensions
                where installed_version <> default_version order by name
                """
            return try Connection.open(instance.quietParameters, inOneOf: [database], until: deadline)
                .query(question, until: deadline).firstColumn
        }
        let outdated = tour.results.filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }
        guard let first = outdated.first else {
            if let failure = tour.failure { throw failure.error }
            guard tour.results.count == databases.count else { return extensionUpdates }
            try RoleSetting.upgradedFrom.write(nil, by: session, until: .after(ReadinessProbe.timeout))
            return nil
        }
        let lists = outdated.prefix(3).map {
            "in the database \($0.key): \($0.value.joined(separator: ", "))"
        }
        let more = outdated.count > 3 ? "; and in \(outdated.count - 3) more databases" : ""
        return RemainingWork(
            .extensionUpdates,
            "these extensions have not been updated since the upgrade from PostgreSQL \(former); "
                + lists.joined(separator: "; ") + more,
            remedy:
                "read each extension's upgrade notes; then, on the primary, in the database \(first.key): "
                + first.value.prefix(10).map { "alter extension \($0) update" }.joined(separator: "; "))
    }
}
