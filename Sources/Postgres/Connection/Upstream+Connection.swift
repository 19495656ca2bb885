internal import Platform
internal import Supervision

extension Upstream {
    /// Connection parameters for libpq, without a database. The files that they name are installed first.
    ///
    /// A clone or rewind has no timeout, so only keepalives end the wait for a source whose machine is lost.
    /// They take a minute, as at the source's end: a short outage must not end a clone of hours.
    func parameters(from instance: PostgresInstance) -> [String: String] {
        // Without the files the connection fails, and its error names them.
        do { try ClientTLS(instance).install(for: self) } catch { Log.warning(error.description) }
        return installedParameters(from: instance)
    }

    /// The same parameters, with the files as they are.
    func installedParameters(from instance: PostgresInstance) -> [String: String] {
        [
            "port": String(port), "user": role, "password": password,
            "application_name": applicationName, "gssencmode": "disable",
            "keepalives_idle": "30", "keepalives_interval": "10", "keepalives_count": "3",
            "options": foreignParameters == nil ? SessionOptions.unprivileged(on: instance.version) : "",
        ].merging(ClientTLS(instance).parameters(for: self)) { $1 }.merging(hostParameters) { $1 }
    }

    /// The name of a standby cluster's source may lead to another server at any time, so libpq looks it up.
    var hostParameters: [String: String] {
        foreignParameters == nil ? HostAddresses.parameters(ofMemberAt: address) : ["host": address]
    }

    /// The parameters as a connection string for Postgres's programs. `TransferProgram` passes the password
    /// and the options separately.
    func connection(from instance: PostgresInstance) -> String {
        parameters(from: instance).filter { $0.key != "password" && $0.key != "options" }.asConnectionString
    }

    /// Opens a connection of the replication protocol.
    func replicationSession(from instance: PostgresInstance, until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        try Connection.open(
            parameters(from: instance).merging(["replication": "true"]) { $1 }, until: deadline)
    }

    /// Opens a session in the database where the primary's agent has given the replication role its rights.
    func session(from instance: PostgresInstance, until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        let parameters = parameters(from: instance)
        func open(_ databases: [String]) throws(PostgresError) -> Connection {
            try Connection.open(parameters, inOneOf: databases, until: deadline) { $0 == .tooManyConnections }
        }
        let session = try open(parameters["dbname"].map { [$0] } ?? AgentDatabase.wellKnown)
        guard try AgentDatabase.isLimited(session, until: deadline) else { return session }
        do { return try open([AgentDatabase.spare]) } catch {
            // That agent has not left its database yet.
            guard error.state?.isClosedDatabase == true else { throw error }
            return session
        }
    }

    /// The line for a password file that serves this connection only. Colons and backslashes are escaped.
    var passwordLine: String { "*:*:*:*:\(password.escaped(":\\"))\n" }
}

extension [String: String] {
    var asConnectionString: String { map { "\($0)=\($1.asSettingValue)" }.sorted().joined(separator: " ") }
}

extension String {
    /// The string as a quoted value in a configuration file of Postgres.
    package var asSettingValue: String { "'\(escaped("\\'"))'" }

    /// Returns the string with a backslash before each of these characters.
    package func escaped(_ special: String) -> String {
        // By scalars: a quote with an accent after it is another character, and still a quote to Postgres.
        unicodeScalars.reduce(into: "") { escaped, scalar in
            if special.unicodeScalars.contains(scalar) { escaped.unicodeScalars.append("\\") }
            escaped.unicodeScalars.append(scalar)
        }
    }
}
