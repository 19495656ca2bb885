internal import Consensus
internal import Platform
internal import Supervision

/// The check `collations` (docs/internals/differences.md). A standby compares its collations with the
/// `CollationRecord`. The primary keeps that record, and finds the indexes that must be rebuilt.
struct CollationCheck {
    private struct Visit {
        var uses: [CollationUse]
        /// On the primary: the changes for which `stale` was looked for, in the order of `uses`.
        var changes: [CollationRecord.Moment?] = []
        var stale: CollationCatalog.StaleIndexes?
    }

    /// The time for one statement. Hashing a sample takes longer than a login.
    private static let timeout = Duration.seconds(10)

    private var tour = DatabaseVisits<Visit>()
    private var digests: [String: String] = [:]
    /// The role and the libraries that the visits were made with.
    private var circumstances: (isPrimary: Bool, libraries: String)?
    /// These stand until a later round has been able to look.
    private var fault: ReadinessFault?
    private var work: RemainingWork?
    private var warning = ThrottledWarning()
    /// The last round had no time for all databases. The member counts as unchecked until one has.
    private(set) var needsMoreTime = false

    /// The libraries or the locales may have changed.
    mutating func forget() { circumstances = nil }

    /// - Parameter session: nil when Postgres takes none.
    mutating func run(_ session: Connection?, at instance: PostgresInstance, _ report: inout ReadinessReport)
    {
        var gap: String? = "Postgres takes no session"
        needsMoreTime = false
        do throws(PostgresError) {
            if let session { gap = try survey(session, at: instance, until: .after(.seconds(1))) }
        } catch { gap = error.firstSentence }
        report.remainingWork += work.map { [$0] } ?? []
        if let fault {
            report.faults.append(fault)
        } else if let gap = gap ?? work.map({ _ in "indexes must be rebuilt" }) {
            report.unproven.append((.collations, gap))
        } else {
            report.passed.append((.collations, "the collations are those that the indexes were built with"))
        }
        // A Postgres that runs replaced programs says nothing of the installed ones.
        guard fault != nil || gap == nil && !report.faults.contains(where: { $0.isOf(.programs) }) else {
            return
        }
        do {
            try CollationMemory(instance: instance).remember(
                passedWith: fault == nil ? circumstances?.libraries : nil)
        } catch {
            warning.log("the result of the check of collations can't be kept", [("error", "\(error)")])
        }
    }

    /// Visits the databases that are due, and on a primary brings the record up to date.
    ///
    /// - Returns: why not all databases have been checked; nil when they have.
    mutating func survey(_ session: Connection, at instance: PostgresInstance, until end: Deadline)
        throws(PostgresError) -> String?
    {
        let deadline = Deadline.after(Self.timeout)
        let isPrimary = try session.query("select pg_is_in_recovery()", until: deadline).value == "f"
        let present = (isPrimary, CollationMemory(instance: instance).libraries)
        if circumstances.map({ $0 != present }) ?? true {
            (circumstances, digests) = (present, [:])
            tour.forget()
        }
        let databases = try instance.databases(session, until: deadline).map(\.name)
        var record = try CollationRecord(readBy: session, until: deadline)
        let before = record
        tour.run(databases, until: end) { visit in
            isPrimary
                ? visit.stale == nil && Self.isCurrent(visit, before) : Self.difference(visit, before) == nil
        } visit: { database, _ throws(PostgresError) in
            let session = try Connection.open(
                instance.quietParameters, inOneOf: [database], until: .after(ReadinessProbe.timeout))
            let catalog = CollationCatalog(session: session, timeout: Self.timeout)
            let uses = try catalog.uses(digests: &digests)
            return isPrimary ? try Self.observe(uses, in: &record, catalog) : Visit(uses: uses)
        }
        let visits = databases.compactMap { name in tour.results[name].map { (database: name, visit: $0) } }
        let checked = visits.filter { !isPrimary || Self.isCurrent($0.visit, record) }.map(\.database)
        let isComplete = checked.count == databases.count
        // After `forget`, an incomplete tour may not have reached the database with the last finding yet.
        fault = isPrimary ? nil : Self.fault(visits, record) ?? (isComplete ? nil : fault)
        work = isPrimary ? Self.work(visits) ?? (isComplete ? nil : work) : nil
        if isPrimary, isComplete {
            record.prune(
                used: Set(visits.flatMap { $0.visit.uses.map(\.key) }),
                withStaleIndexes: Set(visits.flatMap { $0.visit.stale?.keys ?? [] }))
        }
        if record != before { try record.write(by: session, until: .after(Self.timeout)) }
        if isComplete { return nil }
        needsMoreTime = tour.failure == nil
        let failure = tour.failure.map { "; in \($0.database): \($0.error.firstSentence)" } ?? ""
        return "the collations of \(checked.count) of \(databases.count) databases are checked\(failure)"
    }

    // MARK: on the primary

    private static func observe(
        _ uses: [CollationUse], in record: inout CollationRecord, _ catalog: CollationCatalog
    ) throws(PostgresError) -> Visit {
        for use in uses { try record.observe(use, now: catalog.now) }
        return Visit(
            uses: uses, changes: uses.map { record.entries[$0.key]?.changedAt },
            stale: try catalog.staleIndexes(of: uses, by: record))
    }

    /// Whether the record has the visit's collations, and no change of theirs that the visit did not know.
    private static func isCurrent(_ visit: Visit, _ record: CollationRecord) -> Bool {
        zip(visit.uses, visit.changes).allSatisfy { use, change in
            guard let entry = record.entries[use.key] else { return false }
            return entry.behaviour.matches(use.behaviour)
                && (entry.changedAt == nil || entry.changedAt == change)
        }
    }

    private static func work(_ visits: [(database: String, visit: Visit)]) -> RemainingWork? {
        let all = visits.compactMap { name, visit in visit.stale.map { (database: name, indexes: $0) } }
        guard let first = all.first else { return nil }
        let lists = all.prefix(3).map { "in the database \($0.database): \($0.indexes.names)" }
        let more = all.count > 3 ? "; and in \(all.count - 3) more databases" : ""
        return RemainingWork(
            .reindex,
            "a collation has changed since these indexes were built, so they may miss rows and admit "
                + "duplicates; " + lists.joined(separator: "; ") + more,
            remedy: (first.indexes.isBlocking
                ? "a reindex without 'concurrently' blocks its table, so choose a quiet time; " : "")
                + "on the primary, in the database \(first.database), run one statement at a time: "
                + first.indexes.statements)
    }

    // MARK: on a standby

    private static func difference(_ visit: Visit, _ record: CollationRecord) -> (CollationUse, String)? {
        visit.uses.lazy.filter { $0.indexes != nil }
            .compactMap { use in record.difference(of: use).map { (use, $0) } }.first
    }

    private static func fault(_ visits: [(database: String, visit: Visit)], _ record: CollationRecord)
        -> ReadinessFault?
    {
        for (database, visit) in visits {
            guard let (use, difference) = difference(visit, record) else { continue }
            return ReadinessFault(
                .collations,
                "the collation \(use.locale) \(difference), so these indexes of the database \(database) may "
                    + "give wrong results here: \(use.indexes ?? "")",
                remedy:
                    "give this member the primary's operating system, locales and PostgreSQL packages, or "
                    + "continue a planned upgrade as the manual says under \"Operating systems\"")
        }
        return nil
    }
}
