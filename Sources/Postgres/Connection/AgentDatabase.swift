package import Platform

/// Chooses the database that the agent connects to for its own sessions (docs/internals/postgres.md: The
/// agent's sessions).
///
/// The agent normally uses the database `postgres`, but users may drop it, rename it or disallow connections
/// to it. The agent then *borrows* any other database for short sessions, until the primary has created the
/// spare database `matriarch_agent`.
package struct AgentDatabase {
    package static let usual = "postgres"
    static let spare = "matriarch_agent"
    /// The databases to try, in this order, when the server's actual databases are not known.
    package static let wellKnown = [usual, spare, "template1"]

    let instance: PostgresInstance

    /// The file that caches the names of the server's databases. The agent needs a name in order to connect,
    /// so it can't query the names first.
    private var file: String { instance.runtimeDirectory + "/databases" }

    /// The names of the databases that the agent tries to connect to, in order of preference.
    var candidates: [String] {
        let seen = (try? Files.readText(file))?.split(separator: "\n").map(String.init) ?? []
        // The spare database is always tried, because it may have been created after the file was written.
        let own = seen.isEmpty || seen.first == Self.usual ? [Self.usual, Self.spare] : [Self.spare]
        let first = own + seen.filter { !own.contains($0) }
        return first + Self.wellKnown.filter { !first.contains($0) }
    }

    /// The query for up to five databases that accept connections, in order of preference. Databases with a
    /// connection limit come last, because the limit could lock the replication role out.
    private static let question = """
        select datname from pg_database where datallowconn and datconnlimit <> -2 and datname !~ '[\\n\\r]'
        order by datconnlimit <> -1, array_position('{\(wellKnown.joined(separator: ","))}', datname), oid
        limit 5
        """

    /// Queries the names of the databases and superusers, and caches them in files for later logins. Only one
    /// thread may call this method.
    func remember(by session: Connection, until deadline: Deadline) throws {
        let names = try session.query(Self.question, until: deadline).firstColumn
        let text = names.map { $0 + "\n" }.joined()
        if text != (try? Files.readText(file)) { try Files.replace(file, text) }
        try FallbackLogin(instance: instance).remember(by: session, until: deadline)
    }

    /// Whether `session` is connected to the database `postgres`, and that database has a connection limit.
    /// The limit must be queried, because it does not stop a superuser from connecting, and it may have been
    /// set after the database names were cached.
    static func isLimited(_ session: Connection, until deadline: Deadline) throws(PostgresError) -> Bool {
        guard session.database == usual else { return false }
        let limit = "select datconnlimit from pg_database where datname = current_database()"
        return try session.query(limit, until: deadline).value != "-1"
    }

    /// Creates the spare database `matriarch_agent` if it does not exist, so that the agent no longer has to
    /// borrow another database. This works only on a primary.
    ///
    /// - Returns: A new session in the spare database.
    func createSpareDatabase(_ borrowed: Connection) throws(PostgresError) -> Connection {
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
                // These two error codes mean that another thread has just created the database.
                guard ["42P04", "23505"].contains(error.state?.code) else { throw error }
            }
        }
        return try Connection.open(instance.localParameters, inOneOf: [Self.spare], until: limit)
    }
}

extension Connection {
    /// Whether this session is in a database other than `postgres` and `matriarch_agent`. Callers must close
    /// such a session soon. While it is open, users can't drop or rename the database, or use it as a
    /// template.
    var isInForeignDatabase: Bool { ![AgentDatabase.usual, AgentDatabase.spare].contains(database) }

    /// Connects to the first database in `databases` that exists and accepts connections.
    ///
    /// - Parameter passes: Returns true for any further SQLSTATE after which the next database should be
    ///   tried.
    /// - Throws: The first database's error, if no database accepts the connection. An error that is no
    ///   reason to try the next database is thrown at once.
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
    /// Opens a session as the agent's own role, in the first database that accepts the connection.
    ///
    /// If that role may not log in, or is no longer a superuser, the session is opened as another superuser.
    /// A standby needs this fallback because it can't repair the role itself. Without a session, it would
    /// never start to replicate from the primary on which the role has been repaired.
    ///
    /// - Parameter settings: Settings of the form `name=value`, which override the agent's usual session
    ///   settings.
    package func openSession(_ settings: [String] = [], until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        var parameters = localParameters
        parameters["options"]? += SessionOptions.text(settings)
        do { return try openSession(with: parameters, until: deadline) } catch {
            guard error.state?.isLockout == true else { throw error }
            return try FallbackLogin(instance: self).open(parameters, after: error, until: deadline)
        }
    }

    /// Returns the session in `kept` if it still works. Otherwise opens a new session and stores it in
    /// `kept`, unless the new session is in a borrowed database (see `Connection.isInForeignDatabase`).
    func session(keptIn kept: inout Connection?, _ settings: [String] = [], until deadline: Deadline)
        throws(PostgresError) -> Connection
    {
        if let kept, !kept.isBroken { return kept }
        let session = try openSession(settings, until: deadline)
        kept = session.isInForeignDatabase ? nil : session
        return session
    }

    package func openSession(with parameters: [String: String], until deadline: Deadline)
        throws(PostgresError)
        -> Connection
    {
        try Connection.open(parameters, inOneOf: AgentDatabase(instance: self).candidates, until: deadline)
    }
}
