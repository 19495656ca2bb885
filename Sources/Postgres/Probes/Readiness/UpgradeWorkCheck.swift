internal import Platform
internal import Supervision

/// Finds the work that the last major upgrade has left to the operator (docs/internals/upgrade.md: What
/// remains after an upgrade). `CollationCheck` finds the indexes that must be rebuilt.
struct UpgradeWorkCheck {
    /// The quoted names of the outdated extensions of each database.
    private var tour = DatabaseVisits<[String]>()
    /// This stands until a later round has been able to look.
    private var extensionUpdates: RemainingWork?
    private var warning = ThrottledWarning()

    /// - Parameter session: nil when Postgres takes none.
    mutating func run(_ session: Connection?, at instance: PostgresInstance, _ report: inout ReadinessReport)
    {
        do throws(PostgresError) {
            if let session { extensionUpdates = try findExtensionUpdates(session, at: instance) }
        } catch {
            // Postgres may stop in the middle of a round.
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
        // After an upgrade that was abandoned or rolled back, the setting names the present version.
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
