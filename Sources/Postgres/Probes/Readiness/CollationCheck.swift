internal import Platform
internal import Supervision

/// The readiness check `collations`, which tests whether this member's collations behave as they did when the
/// indexes were built (docs/internals/differences.md).
///
/// The primary stores the behaviour of its collations in a replicated `CollationRecord`, and finds the
/// *stale* indexes, which must be rebuilt because a collation has changed. A standby compares its own
/// collations with that record.
struct CollationCheck {
    /// The result of checking the collations of one database.
    private struct DatabaseCheckResult {
        var uses: [CollationUse]
        /// The moment at which each collation in `uses` had last changed, as known when the database was
        /// searched for stale indexes. An element is nil if no change was recorded. The array is empty on a
        /// standby.
        var changes: [CollationRecord.OIDAndXID?] = []
        /// On the primary, the indexes that must be rebuilt. On a standby, the indexes and partitioned tables
        /// that rely on a collation that differs from the primary's.
        var affected: [CollationCatalog.Relation]
    }

    /// The timeout for one statement. It is longer than that of the other readiness checks, because hashing a
    /// collation's text sample takes longer than a login.
    private static let timeout = Duration.seconds(10)
    /// The time limits for visiting databases in one run of the check. The longer limit applies when an
    /// operator has requested a thorough check and is waiting for it.
    private static let (roundTime, thoroughRoundTime) = (Duration.seconds(1), Duration.seconds(8))

    private var tour = DatabaseResultCache<DatabaseCheckResult>()
    private var digests: [String: String] = [:]
    /// The fingerprint of the collation libraries with which the databases were checked. Setting it to nil
    /// makes the next run check all databases again.
    private var libraries: String?
    private var isPrimary = false
    /// The last result for each database since this member became a primary or a standby. A result is
    /// reported until a later check of the same database succeeds.
    private var lastVisits: [String: DatabaseCheckResult] = [:]
    private var record = CollationRecord()
    private var warning = ThrottledWarning()
    /// Whether the last run reached its time limit before it had checked all databases.
    private(set) var needsMoreTime = false

    /// Makes the next run check all databases again. Call this method when the libraries or the locales may
    /// have changed.
    mutating func forget() { libraries = nil }

    /// Runs the check, and adds its result to `report`.
    ///
    /// - Parameter session: A session in the local Postgres, or nil if Postgres accepts no connection.
    mutating func run(
        _ session: Connection?, at instance: PostgresInstance, thoroughly: Bool = false,
        _ report: inout ReadinessReport
    ) {
        var gap: String? = "Postgres accepts no connection"
        needsMoreTime = false
        let end = Deadline.after(thoroughly ? Self.thoroughRoundTime : Self.roundTime)
        do throws(PostgresError) {
            if let session { gap = try survey(session, at: instance, until: end) }
        } catch { gap = error.firstSentence }
        let (memory, affected) = (
            CollationCheckFile(instance: instance), AffectedRelations(lastVisits.mapValues(\.affected))
        )
        let listing =
            keep(affected, at: instance).map { "\($0) on that member lists all affected indexes; " } ?? ""
        let fault = isPrimary ? nil : fault(affected, listing: listing)
        if isPrimary, let affected {
            let cause =
                "a collation has changed since these indexes were built, so they may miss rows and allow "
                + "duplicates; \(affected.summary)"
            report.remainingWork.append(
                RemainingWork(.reindex, cause, remedy: listing + affected.rebuildInstructions))
        }
        if let fault {
            report.faults.append(fault)
        } else if let gap, memory.isOutdated, needsMoreTime {
            let reason = "this member's collation libraries have changed, and so far only \(gap)"
            report.faults.append(
                ReadinessFault(
                    .pending, reason,
                    remedy: "wait until the check has "
                        + "finished"))
        } else if let gap = gap ?? affected.map(Self.rebuildNote) {
            report.unproven.append((.collations, gap))
        } else {
            report.passed.append(
                (.collations, "the collations have not changed since the indexes were built"))
        }
        // A fault is always saved. A pass is saved only if all databases were checked and the check
        // `programs` has passed. A Postgres whose programs were replaced after it started says nothing about
        // how the installed libraries behave.
        guard fault != nil || gap == nil && !report.faults.contains(where: { $0.isOf(.programs) }) else {
            return
        }
        do { try memory.remember(passedWith: fault == nil ? libraries : nil) } catch {
            warning.log("the result of the collation check can't be saved", [("error", "\(error)")])
        }
    }

    /// Writes the names of all affected relations to a file, because a message has room for only a few.
    /// Removes the file if no relation is affected.
    ///
    /// - Returns: The file's path, or nil if no file was written.
    private mutating func keep(_ affected: AffectedRelations?, at instance: PostgresInstance) -> String? {
        guard let directory = instance.logDirectory else { return nil }
        let path = directory + "/affected-indexes.txt"
        do {
            guard let affected else {
                if Files.exists(path) { try Files.removeDurably(path) }
                return nil
            }
            try Files.makeDirectory(directory)
            try Files.replace(path, affected.list)
            return path
        } catch {
            warning.log("the list of affected indexes can't be saved", [("error", "\(error)")])
            return nil
        }
    }

    /// Checks the databases that are due. On a primary, it also updates the `CollationRecord`.
    ///
    /// - Returns: A message that says how many databases have been checked so far, or nil if all have been
    ///   checked.
    mutating func survey(_ session: Connection, at instance: PostgresInstance, until end: Deadline)
        throws(PostgresError) -> String?
    {
        let deadline = Deadline.after(Self.timeout)
        let isPrimary = try session.query("select pg_is_in_recovery()", until: deadline).value == "f"
        if isPrimary != self.isPrimary { (self.isPrimary, lastVisits, libraries) = (isPrimary, [:], nil) }
        if case let present = CollationCheckFile(instance: instance).libraries, present != libraries {
            (libraries, digests) = (present, [:])
            tour.forget()
        }
        let databases = try instance.databases(session, until: deadline).map(\.name)
        // `skipped` holds the user databases that can't be checked, because they are templates or do not
        // allow connections. That may be only temporary.
        let question = "select datname from pg_database where oid >= 16384 and datconnlimit <> -2"
        let skipped = Set(try session.query(question, until: deadline).firstColumn).subtracting(databases)
        let before = try CollationRecord(readBy: session, until: deadline)
        record = before
        tour.run(databases, until: end) { visit in
            visit.affected.isEmpty
                && (isPrimary ? Self.isCurrent(visit, before) : Self.differing(visit.uses, before).isEmpty)
        } visit: { database, _ throws(PostgresError) in
            let session = try Connection.open(
                instance.quietParameters, inOneOf: [database], until: .after(ReadinessProbe.timeout))
            let catalog = try CollationCatalog(session, timeout: Self.timeout)
            let uses = try catalog.uses(digests: &digests)
            if isPrimary { return try Self.observe(uses, in: &record, catalog) }
            return DatabaseCheckResult(
                uses: uses, affected: try catalog.relations(relyingOn: Self.differing(uses, before)))
        }
        let wanted = isPrimary ? skipped.union(databases) : Set(databases)
        lastVisits = lastVisits.merging(tour.results) { $1 }.filter { wanted.contains($0.key) }
        let checked = tour.results.values.count { !isPrimary || Self.isCurrent($0, record) }
        if isPrimary, checked == databases.count { try prune(isAnySkipped: !skipped.isEmpty, session) }
        if record != before { try record.write(by: session, until: .after(Self.timeout)) }
        if checked == databases.count { return nil }
        needsMoreTime = tour.failure == nil
        let failure = tour.failure.map { "; in \($0.database): \($0.error.firstSentence)" } ?? ""
        return "the collations of \(checked) of \(databases.count) databases have been checked\(failure)"
    }

    // MARK: On the primary

    private static func observe(
        _ uses: [CollationUse], in record: inout CollationRecord, _ catalog: CollationCatalog
    ) throws(PostgresError) -> DatabaseCheckResult {
        for use in uses { try record.observe(use, now: catalog.now) }
        return DatabaseCheckResult(
            uses: uses, changes: uses.map { record.entries[$0.key]?.changedAt },
            affected: try catalog.staleIndexes(of: uses, by: record))
    }

    /// Whether the result of a database's check is still valid. That is so if `record` matches all the
    /// database's collations, and lists no change to them that the check did not know about.
    private static func isCurrent(_ visit: DatabaseCheckResult, _ record: CollationRecord) -> Bool {
        zip(visit.uses, visit.changes).allSatisfy { use, change in
            guard let entry = record.entries[use.key] else { return false }
            return entry.behaviour.matches(use.behaviour)
                && (entry.changedAt == nil || entry.changedAt == change)
        }
    }

    /// Removes the entries and changes from the record that no database needs any more. If a database was
    /// skipped, it may still have stale indexes. The record then keeps all entries and all recent changes, so
    /// that a later check of that database can find those indexes.
    private mutating func prune(isAnySkipped: Bool, _ session: Connection) throws(PostgresError) {
        let stale = Set(lastVisits.values.flatMap { $0.affected.map(\.key) })
        guard isAnySkipped else {
            let used = Set(lastVisits.values.flatMap { $0.uses.map(\.key) })
            return record.prune(used: used, withStaleIndexes: stale)
        }
        guard record.entries.contains(where: { $0.value.changedAt != nil && !stale.contains($0.key) }) else {
            return
        }
        let now = try CollationCatalog.now(by: session, until: .after(Self.timeout))
        let recent = record.entries.filter { $0.value.changedAt?.isComparable(with: now) == true }
        record.prune(used: Set(record.entries.keys), withStaleIndexes: stale.union(recent.keys))
    }

    // MARK: On a standby

    private static func differing(_ uses: [CollationUse], _ record: CollationRecord) -> [CollationUse] {
        uses.filter { $0.isNeeded && record.difference(of: $0) != nil }
    }

    private static func rebuildNote(_ affected: AffectedRelations) -> String {
        "a collation has changed, so these indexes must be rebuilt \(affected.summary)"
    }

    private func fault(_ affected: AffectedRelations?, listing: String) -> ReadinessFault? {
        let uses = lastVisits.sorted { $0.key < $1.key }.flatMap(\.value.uses)
        guard let use = Self.differing(uses, record).first, let difference = record.difference(of: use) else {
            return nil
        }
        return ReadinessFault(
            .collations,
            "the collation \(use.locale) \(difference), so queries on indexes or partitions may give wrong "
                + "results here" + (affected.map { "; \($0.summary)" } ?? ""),
            remedy: listing
                + "install the same operating system, locales and PostgreSQL packages on that member as on "
                + "the primary. If you are upgrading the operating system on purpose, don't undo that, but "
                + "follow \"Operating systems\" in the manual"
        )
    }
}
