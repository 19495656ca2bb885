internal import Platform
internal import Supervision

/// The readiness check `checksums`, which passes if no page of the local data is known to be damaged
/// (docs/internals/readiness.md: Damaged pages).
///
/// A value of this type is valid for one postmaster process. The caller replaces it when Postgres restarts.
struct ChecksumCheck {
    /// How long each step of the search for damaged pages runs. The readiness probe runs a step every two
    /// seconds, so the search uses the disk for half of the time.
    private static let slice = Duration.seconds(1)

    /// The values that are needed to verify pages. They are nil until Postgres has been queried, and if data
    /// checksums are off.
    private var layout: PageScan.ChecksumParameters?
    private var lacksChecksums = false
    private var search = DamageSearch()
    /// The entries of `ReadinessPlan.suspectFiles` that have already been added to the `DamageRecord`. They
    /// are remembered so that each file is searched only once.
    private var recordedSuspectFiles: [String] = []
    /// A cache of the relation names of damaged files, keyed by file path.
    private var relations: [String: String] = [:]
    private var warning = ThrottledWarning()

    /// Continues the search for damaged pages for at most `slice`.
    mutating func advance(under postmaster: Postmaster, checksClone: Bool) {
        if lacksChecksums, checksClone {
            DamageRecord.change(postmaster.instance) { if postmaster.isRunning { $0 = DamageRecord() } }
        }
        guard let layout else { return }
        do {
            try search.advance(under: postmaster, layout, checksClone: checksClone, until: .after(Self.slice))
        } catch {
            warning.log(
                "the search for pages with checksum failures could not be completed", [("error", "\(error)")])
        }
    }

    /// Runs the check, and adds its result to `report`.
    ///
    /// - Parameter session: A session in the local Postgres, or nil if none could be opened. The check runs
    ///   in either case, because damage may be the reason why the login fails.
    mutating func run(
        _ plan: ReadinessPlan, _ session: Connection?, under postmaster: Postmaster,
        _ report: inout ReadinessReport
    ) {
        let instance = postmaster.instance
        var databases: [String: String]?
        var failure = session == nil ? "Postgres accepts no connection" : nil
        defer {
            if let failure, !lacksChecksums {
                report.unproven.append(
                    (.checksums, "the checksum failure counters can't be read: \(failure)"))
            }
        }
        do throws(PostgresError) {
            if let session { databases = try ask(session, under: postmaster) }
        } catch { failure = error.firstSentence }
        if lacksChecksums { return }
        DamageRecord.suspect(plan.suspectFiles.filter { !recordedSuspectFiles.contains($0) }, at: instance)
        recordedSuspectFiles = plan.suspectFiles
        advance(under: postmaster, checksClone: false)
        let record = DamageRecord.of(instance)
        report.damagedFiles = record.reportedPages.map(\.file.key)
        if let reason = reason(record, databases ?? [:], at: instance) {
            let kept =
                PreviousDataDirectory(instance: instance).isKept
                ? ". This member was cloned earlier, and its data from before that clone is still in "
                    + "\(instance.previousDirectory)" : ""
            let remedy =
                "first check the disk of \(plan.own.member), and make sure that an undamaged member is the "
                + "primary. Then run `matriarch reinit \(plan.own.member)`"
            report.faults.append(ReadinessFault(.checksums, reason, remedy: remedy + kept))
        } else if databases != nil {
            let clone = record.isCloneUnchecked ? "; the pages of the last clone are being checked" : ""
            report.passed.append((.checksums, "no read, clone or backup has found a damaged page" + clone))
        }
    }

    /// Reads the time of the last checksum failure in each database from `pg_stat_database`, and adds any new
    /// failure to the `DamageRecord`.
    ///
    /// - Returns: The name of each database, keyed by its OID or by `global` (as in `RelationFile.database`).
    private mutating func ask(_ session: Connection, under postmaster: Postmaster) throws(PostgresError)
        -> [String: String]
    {
        let deadline = Deadline.after(ReadinessProbe.timeout)
        layout = try PageScan.ChecksumParameters(session, until: deadline)
        lacksChecksums = layout == nil
        let question = """
            select coalesce(nullif(datid, 0)::text, 'global'), coalesce(datname, current_database()),
                   extract(epoch from checksum_last_failure)
            from pg_stat_database
            """
        var (names, counted) = ([String: String](), [String: String]())
        for row in try session.query(question, until: deadline).cells {
            names[row[0] ?? ""] = row[1]
            counted[row[0] ?? ""] = row[2]
        }
        DamageRecord.change(postmaster.instance) { record in
            for (database, time) in counted where record.counted[database] != time {
                record.unexplained[database] = time
            }
            record.counted = counted
        }
        return names
    }

    private mutating func reason(
        _ record: DamageRecord, _ databases: [String: String], at instance: PostgresInstance
    ) -> String? {
        let places = record.reportedPages.map { file, page in
            let place = "page \(page) of \(file.path)"
            guard let database = databases[file.database] else { return place }
            if relations[file.path] == nil {
                let deadline = Deadline.after(ReadinessProbe.timeout)
                // Errors are ignored, because the database may refuse sessions, or its catalog may itself be
                // damaged. The message then shows the file's path without the relation's name.
                let session = try? Connection.open(
                    instance.quietParameters, inOneOf: [database], until: deadline)
                relations[file.path] = session.flatMap { try? file.relation($0, until: deadline) }
            }
            let relation = relations[file.path].map { "relation \($0)" } ?? "a relation"
            return "\(relation) of the database \(database) (\(place))"
        }
        guard places.isEmpty else {
            let more = record.pages.count > places.count ? ", and in more files" : ""
            return "a damaged page fails its checksum in " + places.joined(separator: ", in ") + more
        }
        return record.unexplained.keys.min().map {
            "a damaged page fails its checksum in the database \(databases[$0] ?? $0), "
                + "and the agent is still searching for the affected table or index"
        }
    }
}
