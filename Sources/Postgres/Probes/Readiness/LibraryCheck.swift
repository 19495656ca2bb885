internal import Consensus
internal import Platform
internal import Supervision

/// The check `libraries`: a new backend begins in each database, and loads what sessions, the walreceiver and
/// the databases' functions need.
struct LibraryCheck {
    private struct Visit {
        var libraries: [String] = []
        var error: String?
        /// Why no session begins in the database.
        var refusal: PostgresError?

        var isFlawless: Bool { error == nil && refusal == nil }
    }

    private static let remedy =
        "install the package that has this library, in the same version as on the other members"

    /// 16384 is the first OID of users' objects, and 13 that of the language C.
    static let functionLibrariesQuery =
        "select distinct probin from pg_proc where oid >= 16384 and prolang = 13 order by 1"

    private var tour = DatabaseVisits<Visit>()

    /// The programs or the libraries may have changed.
    mutating func forget() { tour.forget() }

    mutating func run(
        _ server: ServerFacts, _ session: Connection, on member: MemberID, at instance: PostgresInstance,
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

    private func preloadFaults(_ server: ServerFacts, _ session: Connection, at instance: PostgresInstance)
        throws(PostgresError) -> [ReadinessFault]
    {
        var tried: Set<[String]> = []
        for name in ["session_preload_libraries", "local_preload_libraries"] {
            for setting in server.values(of: name) {
                let libraries = Libraries.names(in: setting.value).map { library in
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

    /// A file may say something that no reload has brought into force yet.
    private static func refusesSessions(_ instance: PostgresInstance) -> Bool {
        var parameters = instance.clientParameters
        parameters["options"] = "-c lc_messages=C"
        do throws(PostgresError) {
            _ = try instance.openSession(with: parameters, until: .after(ReadinessProbe.timeout))
            return false
        } catch { return isLoadFailure(error) }
    }

    /// Loads in the database's own session, as its clients would: libraries of two databases may conflict.
    private static func visit(_ database: String, after last: Visit?, at instance: PostgresInstance)
        throws(PostgresError) -> Visit
    {
        let deadline = Deadline.after(ReadinessProbe.timeout)
        let session: Connection
        do {
            session = try Connection.open(instance.quietParameters, inOneOf: [database], until: deadline)
        } catch {
            // A locale that the machine lacks is an internal error.
            guard error.isDamage || ["22", "58", "XX"].contains(error.state?.category) else { throw error }
            return Visit(refusal: error)
        }
        let libraries: [String]
        do { libraries = try session.query(Self.functionLibrariesQuery, until: deadline).firstColumn } catch {
            // TimescaleDB loads the library of the database's version for a session's first statement.
            guard Self.isLoadFailure(error) else { throw error }
            return Visit(error: error.message)
        }
        if let last, last.libraries == libraries, last.isFlawless { return last }
        return Visit(libraries: libraries, error: try Self.firstError(of: libraries, session))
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
                // The library is there, and refuses to be loaded by this command.
                if error.state == nil { throw error }
            }
        }
        return nil
    }

    /// The messages of dfmgr.c.
    private static func isLoadFailure(_ error: PostgresError) -> Bool {
        ["could not access file", "could not load library", "incompatible library"].contains {
            error.message.hasPrefix($0)
        }
    }
}
