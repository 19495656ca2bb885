package import Platform

/// The database that the agent's sessions are in (docs/internals/postgres.md: The agent's sessions).
///
/// It is `postgres`. Users may drop, rename or close that one: the agent then borrows any other database,
/// until the primary has made `matriarch_agent`.
package struct AgentDatabase {
    package static let usual = "postgres"
    static let spare = "matriarch_agent"
    /// These are tried in this order where nothing else is known.
    package static let wellKnown = [usual, spare, "template1"]

    let instance: PostgresInstance

    /// This file keeps the database names that were last seen, since they cannot be queried without a
    /// session.
    private var file: String { instance.runtimeDirectory + "/databases" }

    /// The databases to try, the best first.
    var candidates: [String] {
        let seen = (try? Files.readText(file))?.split(separator: "\n").map(String.init) ?? []
        // The spare one may be newer than the file.
        let own = seen.isEmpty || seen.first == Self.usual ? [Self.usual, Self.spare] : [Self.spare]
        let first = own + seen.filter { !own.contains($0) }
        return first + Self.wellKnown.filter { !first.contains($0) }
    }

    /// A connection limit would keep the replication role out.
    private static let question = """
        select datname from pg_database where datallowconn and datconnlimit <> -2 and datname !~ '[\\n\\r]'
        order by datconnlimit <> -1, array_position('{\(wellKnown.joined(separator: ","))}', datname), oid
        limit 5
        """

    /// Records which databases and superusers exist now. Only one thread may call this.
    func remember(by session: Connection, until deadline: Deadline) throws {
        let names = try session.query(Self.question, until: deadline).firstColumn
        let text = names.map { $0 + "\n" }.joined()
        if text != (try? Files.readText(file)) { try Files.replace(file, text) }
        try SpareLogin(instance: instance).remember(by: session, until: deadline)
    }

    /// Whether the session is in `postgres`, and that has a connection limit. A superuser gets in anyway,
    /// and the remembered names may be older than the limit.
    static func isLimited(_ session: Connection, until deadline: Deadline) throws(PostgresError) -> Bool {
        guard session.database == usual else { return false }
        let limit = "select datconnlimit from pg_database where datname = current_database()"
        return try session.query(limit, until: deadline).value != "-1"
    }

    /// Creates the spare database on a primary.
    ///
    /// - Returns: a session in the spare database.
    func leave(_ borrowed: Connection) throws(PostgresError) -> Connection {
        let limit = Deadline.after(.seconds(60))
        let known = "select from pg_database where datname = $1"
        if try borrowed.query(known, [Self.spare], until: limit).cells.isEmpty {
            do throws(PostgresError) {
                _ = try borrowed.query("create database \(Self.spare) template template0", until: limit)
                Log.notice(
                    "the database named '\(Self.usual)' is missing, accepts no connections or has a "
                        + "connection limit. So the agent has created the database \(Self.spare) for its "
                        + "own sessions")
            } catch {
                // Another thread was first.
                guard ["42P04", "23505"].contains(error.state?.code) else { throw error }
            }
        }
        return try Connection.open(instance.localParameters, inOneOf: [Self.spare], until: limit)
    }
}

extension Connection {
    /// Whether it is in a database that the agent only borrows. Nobody keeps such a session: it would keep
    /// users from dropping or renaming that database, or from using it as a template.
    var isBorrowed: Bool { ![AgentDatabase.usual, AgentDatabase.spare].contains(database) }

    /// Connects to the first of the databases that takes sessions.
    ///
    /// - Parameter passes: whether the next one is tried after this error, too.
    /// - Throws: any other error; when none takes sessions, that of the first.
    package static func open(
        _ parameters: [String: String], inOneOf databases: [String], until deadline: Deadline,
        passes: (SQLState) -> Bool = { _ in false }
    ) throws(PostgresError) -> Connection {
        var first: PostgresError?
        for database in databases {
            do { return try open(parameters.merging(["dbname": database]) { $1 }, until: deadline) } catch {
                guard let state = error.state, !error.isDamage, state.isClosedDatabase || passes(state)
                else { throw error }
                first = first ?? error
            }
        }
        throw first ?? PostgresError.refused("connecting", "the agent knows of no database to connect to")
    }
}

extension PostgresInstance {
    /// A session as the agent's own role, in whichever database takes it.
    ///
    /// While that role may not log in, or is no superuser, it is one as another superuser. A standby can't
    /// repair the role, and without a session it would never follow the primary that has.
    ///
    /// - Parameter settings: `name=value`, in place of the agent's usual ones.
    package func openSession(_ settings: [String] = [], until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        var parameters = localParameters
        parameters["options"]? += SessionOptions.text(settings)
        do { return try openSession(with: parameters, until: deadline) } catch {
            guard error.state?.isLockout == true else { throw error }
            return try SpareLogin(instance: self).open(parameters, after: error, until: deadline)
        }
    }

    /// The kept session, or else a new one, which is kept unless it is in a borrowed database.
    func session(keptIn kept: inout Connection?, _ settings: [String] = [], until deadline: Deadline)
        throws(PostgresError) -> Connection
    {
        if let kept, !kept.isBroken { return kept }
        let session = try openSession(settings, until: deadline)
        kept = session.isBorrowed ? nil : session
        return session
    }

    package func openSession(with parameters: [String: String], until deadline: Deadline)
        throws(PostgresError)
        -> Connection
    {
        try Connection.open(parameters, inOneOf: AgentDatabase(instance: self).candidates, until: deadline)
    }
}
