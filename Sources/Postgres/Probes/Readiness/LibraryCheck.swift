internal import Consensus
internal import Platform
internal import Supervision

/// The readiness check `libraries`. It tests that a new session can be opened in each database. It also tests
/// that Postgres can load the shared libraries that sessions, the walreceiver and each database's C functions
/// need.
struct LibraryCheck {
    /// The result of checking one database.
    private struct DatabaseCheckResult {
        var libraries: [String] = []
        var error: String?
        /// The error with which Postgres refused a session in the database; nil if a session could be opened.
        var refusal: PostgresError?

        var isFlawless: Bool { error == nil && refusal == nil }
    }

    private static let remedy =
        "install the package that has this library, in the same version as on the other members"

    /// The query for the shared libraries of all user-created C functions. 16384 is the first OID of
    /// user-created objects, and 13 is the OID of the language C.
    static let functionLibrariesQuery =
        "select distinct probin from pg_proc where oid >= 16384 and prolang = 13 order by 1"

    private var tour = DatabaseResultCache<DatabaseCheckResult>()

    /// Discards the cached results, so that all databases are checked again. Call this method when Postgres's
    /// programs or libraries may have changed.
    mutating func forget() { tour.forget() }

    mutating func run(
        _ server: ServerConfiguration, _ session: Connection, on member: MemberID,
        at instance: PostgresInstance,
        _ report: inout ReadinessReport
    ) throws(PostgresError) {
        let databases = try instance.databases(session, until: .after(ReadinessProbe.timeout)).map(\.name)
        var faults = try preloadFaults(server, session, at: instance)
        if let error = try Self.firstError(of: ["$libdir/plpgsql", "libpqwalreceiver"], session) {
            faults.append(
                ReadinessFault(
                    .libraries, error, remedy: "reinstall the PostgreSQL packages, and restart Postgres"))
        }
        tour.run(databases, isGood: \.isFlawless) { database, last throws(PostgresError) in
            try Self.visit(database, after: last, at: instance)
        }
        let visits = tour.results
        for database in databases {
            guard let refusal = visits[database]?.refusal else { continue }
            faults.append(Self.fault(of: refusal, in: database, on: member))
            break
        }
        for database in databases {
            guard let error = visits[database]?.error else { continue }
            let reason = "functions in the database \(database) fail: \(error)"
            faults.append(ReadinessFault(.libraries, reason, remedy: Self.remedy))
            break
        }
        let seen = databases.count { visits[$0] != nil }
        let text =
            "the shared libraries that sessions need can be loaded in all databases checked so far "
            + "(\(seen) of \(databases.count))"
        if faults.isEmpty, let other = databases.first(where: { visits[$0] == nil }) {
            return report.unproven.append(
                (.libraries, "\(text); not checked in the other databases, such as \(other)"))
        }
        report.conclude(.libraries, Array(faults.prefix(2)), otherwise: text)
    }

    private static func fault(of refusal: PostgresError, in database: String, on member: MemberID)
        -> ReadinessFault
    {
        let remedy =
            refusal.isDamage
            ? "if another member has an undamaged copy of this database, make that member the primary, "
                + "then run `matriarch reinit \(member)`"
            : refusal.message.contains("locale")
                ? "install that locale on \(member), and restart Postgres"
                : "read the server log on \(member)"
        let reason = "no session can be opened in the database \(database): \(refusal.firstSentence)"
        return ReadinessFault(.libraries, reason, remedy: remedy)
    }

    private func preloadFaults(
        _ server: ServerConfiguration, _ session: Connection, at instance: PostgresInstance
    )
        throws(PostgresError) -> [ReadinessFault]
    {
        var tried: Set<[String]> = []
        for name in ["session_preload_libraries", "local_preload_libraries"] {
            for setting in server.values(of: name) {
                let libraries = SharedLibraryLocator.names(in: setting.value).map { library in
                    let isPlugin = name == "local_preload_libraries" && !library.contains("/")
                    return isPlugin ? "$libdir/plugins/\(library)" : library
                }
                guard tried.insert(libraries).inserted,
                    let error = try Self.firstError(of: libraries, session)
                else { continue }
                return [
                    ReadinessFault(
                        .libraries,
                        "new sessions fail to load a library listed in \(name) (set by \(setting.origin)): "
                            + "\(error)",
                        remedy: Self.remedy + ", or reset the setting",
                        barsClients: setting.isGeneral && Self.refusesSessions(instance))
                ]
            }
        }
        return []
    }

    /// Tests with a real login whether new sessions fail to load a library. The configuration files alone
    /// don't prove that, because they may contain a value that Postgres has not reloaded yet.
    private static func refusesSessions(_ instance: PostgresInstance) -> Bool {
        var parameters = instance.clientParameters
        parameters["options"] = "-c lc_messages=C"
        do throws(PostgresError) {
            _ = try instance.openSession(with: parameters, until: .after(ReadinessProbe.timeout))
            return false
        } catch { return isLoadFailure(error) }
    }

    /// Opens a session in `database`, and loads the libraries of that database's C functions. Each database
    /// gets its own session, as its clients would, because the libraries of two databases may conflict with
    /// each other.
    private static func visit(
        _ database: String, after last: DatabaseCheckResult?, at instance: PostgresInstance
    )
        throws(PostgresError) -> DatabaseCheckResult
    {
        let deadline = Deadline.after(ReadinessProbe.timeout)
        let session: Connection
        do {
            session = try Connection.open(instance.quietParameters, inOneOf: [database], until: deadline)
        } catch {
            // Only errors that show a fault of this member become a result. Class XX is included because
            // Postgres reports a locale that is not installed as an internal error.
            guard error.isDamage || ["22", "58", "XX"].contains(error.state?.category) else { throw error }
            return DatabaseCheckResult(refusal: error)
        }
        let libraries: [String]
        do { libraries = try session.query(Self.functionLibrariesQuery, until: deadline).firstColumn } catch {
            // Even this query can fail to load a library. TimescaleDB, for example, loads the library for the
            // database's extension version when a session runs its first statement.
            guard Self.isLoadFailure(error) else { throw error }
            return DatabaseCheckResult(error: error.message)
        }
        if let last, last.libraries == libraries, last.isFlawless { return last }
        return DatabaseCheckResult(libraries: libraries, error: try Self.firstError(of: libraries, session))
    }

    static func firstError(
        of libraries: [String], _ session: Connection, within limit: Duration = ReadinessProbe.timeout
    ) throws(PostgresError) -> String? {
        for library in libraries {
            let deadline = Deadline.after(limit)
            let load = try session.query("select format('load %L', $1::text)", [library], until: deadline)
                .value
            do { _ = try session.command(load ?? "", until: deadline) } catch {
                if isLoadFailure(error) { return error.message }
                // Any other error from the server is ignored. It means that the library is installed, but
                // refuses to be loaded by the `LOAD` command.
                if error.state == nil { throw error }
            }
        }
        return nil
    }

    /// Whether `error` says that a shared library could not be loaded. The texts are the messages in
    /// PostgreSQL's dfmgr.c.
    private static func isLoadFailure(_ error: PostgresError) -> Bool {
        ["could not access file", "could not load library", "incompatible library"].contains {
            error.message.hasPrefix($0)
        }
    }
}
