internal import Platform
internal import Supervision
internal import Synchronization

/// Runs health queries in each database, for `matriarch doctor` and for the warnings before a switchover. The
/// databases are visited one at a time, until the time limit is reached.
extension PostgresInstance {
    /// No further database is checked once this many findings have been collected, so that the findings fit
    /// into one message between agents.
    private static let mostFindings = 100
    /// The minimum time that must remain before the deadline for the check of another database to begin.
    private static let timeForOne = Duration.milliseconds(300)
    private static let doctorsTour = Mutex(DatabaseRotation())

    /// Collects the findings of each database for `matriarch doctor`. On a primary, the databases with
    /// unlogged tables are checked first.
    func databaseFindings(_ session: Connection, until deadline: Deadline) throws(PostgresError)
        -> [DiagnosticFinding]
    {
        let all = try databases(session, until: deadline)
        let isPrimary = !Files.exists(standbySignal)
        let half = Deadline.after(deadline.remaining / 2)
        let first = isPrimary ? Set(all.filter { !half.isPast && hasUnloggedRelations($0) }.map(\.name)) : []
        let names = all.map(\.name)
        var tour = Self.doctorsTour.withLock { $0 }
        defer { Self.doctorsTour.withLock { $0 = tour } }
        let ordered = names.filter(first.contains) + names.filter { !first.contains($0) }
        return ask(HealthQuery.ofEachDatabase, in: ordered, on: &tour, until: deadline)
    }

    /// Returns warnings about the long-running work that a switchover from this primary would cut, and about
    /// the unlogged tables and sequences that it would reset. This call blocks, so it must not run on the
    /// agent's control thread.
    public func switchoverWarnings(within budget: Duration) -> [String] {
        let deadline = Deadline.after(budget)
        do throws(PostgresError) {
            let session = try openSession(until: deadline)
            let work = try HealthQuery.findings([.longRunningWork], by: session, until: deadline)
            let all = try databases(session, until: deadline)
            // After the deadline, the remaining databases are included without a look at their files, so that
            // the result reports them as unchecked.
            let names = all.filter { deadline.isPast || hasUnloggedRelations($0) }.map(\.name)
            var tour = DatabaseRotation()
            let drain =
                "the switchover waits for that work, so writes may pause for up to drain_timeout longer"
            return work.map(\.text) + (work.isEmpty ? [] : [drain])
                + ask(HealthQuery.unlogged, in: names, on: &tour, until: deadline).map {
                    $0.subject == "databases" ? UnloggedTableWarning.unchecked($0.text) : $0.text
                }
        } catch {
            // The files show whether there is an unlogged table at all, even if Postgres does not answer.
            let oids = Result { try Files.list(data("base")) }
            if case .success(let oids) = oids, !oids.contains(where: { hasUnloggedRelations(($0, "")) }) {
                return ["could not check for the long-running work that a switchover cuts: \(error)"]
            }
            return [UnloggedTableWarning.unchecked("\(error)")]
        }
    }

    typealias Database = (oid: String, name: String)

    /// Returns the databases that accept connections, sorted by name. Templates are left out, because a
    /// session in a template prevents users from creating a database from it.
    func databases(_ session: Connection, until deadline: Deadline) throws(PostgresError) -> [Database] {
        let question = """
            select oid, datname from pg_database
            where datallowconn and not datistemplate and datconnlimit <> -2 order by datname
            """
        return try session.query(question, until: deadline).cells.map { ($0[0] ?? "", $0[1] ?? "") }
    }

    /// Whether the database has an unlogged table, index or sequence. The method looks for files with the
    /// suffix `_init` (init forks), because listing a directory costs far less than opening a session.
    private func hasUnloggedRelations(_ database: Database) -> Bool {
        let spaces = ((try? Files.list(data("pg_tblspc"))) ?? []).flatMap { space in
            ((try? Files.list(data("pg_tblspc/\(space)"))) ?? []).map { "pg_tblspc/\(space)/\($0)" }
        }
        // A directory that can't be listed is no error, because most tablespaces have no directory for this
        // database.
        return (["base"] + spaces).contains { directory in
            (try? Files.list(data("\(directory)/\(database.oid)")))?.contains { $0.hasSuffix("_init") }
                == true
        }
    }

    private func ask(
        _ questions: [HealthQuery], in names: [String], on tour: inout DatabaseRotation,
        until deadline: Deadline
    ) -> [DiagnosticFinding] {
        var findings: [DiagnosticFinding] = []
        var parameters = localParameters
        parameters["options"]? += SessionOptions.text(["lock_timeout=200ms"])
        let left = tour.run(names, until: deadline - Self.timeForOne) { name in
            do throws(PostgresError) {
                let session = try Connection.open(parameters, inOneOf: [name], until: deadline)
                findings += try HealthQuery.findings(questions, by: session, until: deadline)
            } catch {
                let severity = error.isDamage ? DiagnosticFinding.Severity.warning : .note
                findings.append(
                    DiagnosticFinding(severity, "databases", "\(name) was not checked: \(error.message)"))
            }
            return findings.count < Self.mostFindings
        }
        guard let next = left.first else { return findings }
        let text =
            "only \(names.count - left.count) of \(names.count) databases were checked; the first "
            + "unchecked database is \(next)"
        return findings + [DiagnosticFinding(.note, "databases", text)]
    }
}
