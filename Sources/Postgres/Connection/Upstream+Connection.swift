internal import Platform
internal import Supervision

/// Builds connection parameters for an upstream server, and opens sessions to it. An upstream server is a
/// Postgres server from which this member streams WAL or copies data.
extension Upstream {
    /// Installs the TLS files for this connection, and returns the libpq connection parameters that refer to
    /// them. The caller chooses the database.
    ///
    /// A clone or a rewind has no timeout, so only TCP keepalives detect that the upstream machine is lost.
    /// They give up after a minute, as they do on the upstream server. A shorter time would let a brief
    /// outage abort a clone that has run for hours.
    func parameters(from instance: PostgresInstance) -> [String: String] {
        // A warning is enough here. If the TLS files are missing, the connection fails with an error that
        // names them.
        do { try ReplicationClientTLS(instance).install(for: self) } catch { Log.warning(error.description) }
        return installedParameters(from: instance)
    }

    /// Returns the same parameters as `parameters(from:)`, but does not install or update the TLS files.
    func installedParameters(from instance: PostgresInstance) -> [String: String] {
        [
            "port": String(port), "user": role, "password": password,
            "application_name": applicationName, "gssencmode": "disable",
            "keepalives_idle": "30", "keepalives_interval": "10", "keepalives_count": "3",
            "options": foreignParameters == nil ? SessionOptions.unprivileged(on: instance.version) : "",
        ].merging(ReplicationClientTLS(instance).parameters(for: self)) { $1 }.merging(hostParameters) { $1 }
    }

    /// The libpq parameters that give the upstream server's address. For the external source of a standby
    /// cluster, libpq gets the host name and resolves it itself, because that name may point to another
    /// server at any time.
    var hostParameters: [String: String] {
        foreignParameters == nil ? HostAddressCache.parameters(ofMemberAt: address) : ["host": address]
    }

    /// Returns the parameters as a connection string for PostgreSQL's client programs. The string leaves out
    /// the password and `options`, which `TransferProgramRunner` passes separately.
    func connection(from instance: PostgresInstance) -> String {
        parameters(from: instance).filter { $0.key != "password" && $0.key != "options" }.asConnectionString
    }

    /// Opens a physical replication connection to the upstream server.
    func replicationSession(from instance: PostgresInstance, until deadline: Deadline) throws(PostgresError)
        -> Connection
    {
        try Connection.open(
            parameters(from: instance).merging(["replication": "true"]) { $1 }, until: deadline)
    }

    /// Opens an ordinary SQL session on the upstream server, as the replication role. The session is in the
    /// database that the primary's agent uses, because the role's privileges are granted in that database.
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
            // The primary's agent has not created the spare database yet, so the session in `postgres` is
            // used.
            guard error.state?.isClosedDatabase == true else { throw error }
            return session
        }
    }

    /// The password as a line for a libpq password file, with colons and backslashes escaped. The line
    /// matches every host and user, so the file must be used for this connection only.
    var passwordLine: String { "*:*:*:*:\(password.escaped(":\\"))\n" }
}

extension [String: String] {
    var asConnectionString: String { map { "\($0)=\($1.asConninfoValue)" }.sorted().joined(separator: " ") }
}

extension String {
    /// The string, quoted and escaped as a value in a libpq connection string.
    package var asConninfoValue: String { "'\(escaped("\\'"))'" }

    /// Returns the string with a backslash before each character that occurs in `special`.
    package func escaped(_ special: String) -> String {
        // The comparison uses Unicode scalars. Swift treats a quote followed by a combining accent as a
        // different `Character`, but Postgres still reads it as a quote.
        unicodeScalars.reduce(into: "") { escaped, scalar in
            if special.unicodeScalars.contains(scalar) { escaped.unicodeScalars.append("\\") }
            escaped.unicodeScalars.append(scalar)
        }
    }
}
