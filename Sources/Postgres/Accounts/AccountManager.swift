internal import Platform
internal import Supervision

/// Manages a cluster's roles and databases through a SQL session with the primary.
///
/// An instance must be used by one thread only. After an error of the kind `.lost` or `.timedOut`, it is
/// unknown whether the change was made.
public struct AccountManager {
    /// The timeout of one statement. It is long because dropping a database waits for a checkpoint, and every
    /// commit waits for the synchronous standbys.
    private static let timeout = Duration.seconds(120)

    private let parameters: [String: String]
    private let loginTime: Duration
    /// The names of the roles that must never be dropped or renamed.
    private let neededRoles: Set<String>
    let session: Connection
    let cluster: ClusterAccountSettings?

    /// Information from the replicated cluster state. It is available when an agent runs the statements, but
    /// not when the command line connects directly as a client.
    struct ClusterAccountSettings {
        let credentials: Credentials
        let isolatesApplications: Bool
    }

    /// Opens a session with the primary.
    ///
    /// - Parameters:
    ///   - target: The libpq connection parameters for the primary. The user must be a superuser.
    ///   - neededRoles: The roles that the cluster depends on, which must not be dropped or renamed.
    ///   - loginTime: The timeout of each login.
    public init(
        _ target: [String: String], neededRoles: Set<String>, loginTime: Duration
    ) throws(PostgresError) {
        try self.init(target, neededRoles: neededRoles, loginTime: loginTime, cluster: nil)
    }

    init(
        _ target: [String: String], neededRoles: Set<String>, loginTime: Duration,
        cluster: ClusterAccountSettings?
    ) throws(PostgresError) {
        // This application name differs from the agent's, so a switchover treats the session like any
        // client's and waits for its transaction to finish.
        let own = [
            "application_name": "matriarch",
            "options": (target["options"] ?? SessionOptions.ofEveryMajor) + AccountManager.settings,
            // SQL_ASCII turns off encoding conversion. Role and database names must be the same bytes in
            // every database, whatever the encoding of that database.
            "client_encoding": "SQL_ASCII",
        ]
        var parameters = target.merging(own) { $1 }
        let databases = [target["dbname"]].compactMap(\.self) + AgentDatabase.wellKnown.dropFirst()
        session = try Connection.open(parameters, inOneOf: databases, until: .after(loginTime))
        parameters["dbname"] = session.database
        if session.version.has(.transactionTimeout) {
            parameters["options"]? += SessionOptions.text(["transaction_timeout=0"])
            _ = try session.query("set transaction_timeout = 0", until: .after(loginTime))
        }
        self.parameters = parameters
        (self.loginTime, self.cluster) = (loginTime, cluster)
        self.neededRoles = neededRoles.union([target["user"]].compactMap(\.self))
    }

    /// The session options for all statements. `synchronous_commit=on` makes acknowledged changes durable,
    /// whatever is configured for the role. The server gets only a lock timeout and no statement timeout,
    /// because a commit that is cancelled while it waits for standbys would be reported as successful.
    private static let settings = SessionOptions.text(["synchronous_commit=on", "lock_timeout=10s"])

    /// Tests whether a login with the given libpq parameters succeeds.
    ///
    /// - Returns: The error of the failed login. It is nil if the login succeeds, or if the database accepts
    ///   no connections from anybody.
    public static func refusal(of login: [String: String], within time: Duration) -> PostgresError? {
        let parameters = login.merging(["application_name": "matriarch"]) { $1 }
        do {
            _ = try Connection.open(parameters, until: .after(time))
            return nil
        } catch { return error.state?.isClosedDatabase == true ? nil : error }
    }

    // MARK: Users

    /// A role that may log in.
    public struct User: Hashable, Sendable, Encodable {
        public let username: String
        public let superuser: Bool
        /// The names of the databases that the user may connect to, excluding template databases.
        public fileprivate(set) var databases: [String]
    }

    public func users() throws(PostgresError) -> [User] {
        let rows = try ask(
            """
            select r.rolname, r.rolsuper, d.datname
            from pg_roles r left join pg_database d
            on not d.datistemplate and has_database_privilege(r.oid, d.oid, 'connect')
            where r.rolcanlogin order by 1, 3
            """)
        var users: [User] = []
        for row in rows.cells {
            let name = row[0] ?? ""
            if users.last?.username != name {
                users.append(User(username: name, superuser: row[1] == "t", databases: []))
            }
            if let database = row[2] { users[users.count - 1].databases.append(database) }
        }
        return users
    }

    public func createUser(_ name: String, password: String, isSuperuser: Bool) throws(PostgresError) {
        let role = try SQLIdentifier.quoted(name)
        let verifier = try session.verifier(of: password, for: name)
        try ask("create role \(role) login \(isSuperuser ? "" : "no")superuser password '\(verifier)'")
    }

    /// Revokes a role's privileges and drops the role. Throws if the role still owns any object.
    ///
    /// - Returns: The role's OID, which the caller passes to `endSessions` on the standbys.
    public func dropUser(_ name: String) throws(PostgresError) -> String {
        let doing = "dropping \(name)"
        guard let role = try findRole(name, doing) else {
            throw PostgresError.refused(doing, "there is no such role")
        }
        if let error = try refusal(toDropping: role, doing) { throw error }
        // Test the connection to each affected database before changing anything, because one of the
        // databases may refuse connections.
        let elsewhere = try otherDatabases(thatKnow: role)
        for database in elsewhere { _ = try openSession(in: database) }
        try shutOut(role)
        // Check ownership again. The role may have created objects since the first check, and `drop owned`
        // would drop those objects together with the privileges.
        if let error = try refusal(toDropping: role, doing) {
            try restoreLogin(role)
            throw error
        }
        do throws(PostgresError) { try dropGrants(role, elsewhere) } catch {
            try restoreLogin(role)
            throw error
        }
        return role.oid
    }

    private func dropGrants(_ role: Role, _ elsewhere: [String]) throws(PostgresError) {
        let dropping = "drop owned by \(role.quoted)"
        // Besides the privileges inside the current database, `drop owned` also revokes the role's privileges
        // on the databases themselves.
        try ask(dropping)
        // Only one extra session is open at a time, because there may be more databases than free connection
        // slots.
        for database in elsewhere {
            let target = try openSession(in: database)
            _ = try target.query(dropping, until: .after(AccountManager.timeout))
        }
        try ask("drop role \(role.quoted)")
    }

    private func openSession(in database: String) throws(PostgresError) -> Connection {
        let target = parameters.merging(["dbname": database]) { $1 }
        return try Connection.open(target, until: .after(loginTime))
    }

    private func refusal(toDropping role: Role, _ doing: String) throws(PostgresError) -> PostgresError? {
        // Default privileges and user mappings do not prevent the drop. They are of no use to other roles,
        // and their ownership cannot be transferred.
        let rows = try ask(
            """
            select distinct coalesce(d.datname, 'tablespaces or subscriptions')
            from pg_shdepend s left join pg_database d
            on d.oid = case when s.classid = 'pg_database'::regclass then s.objid else s.dbid end
            where s.refclassid = 'pg_authid'::regclass and s.refobjid = $1::oid and s.deptype = 'o'
            and s.classid <> 'pg_default_acl'::regclass and s.classid <> 'pg_user_mapping'::regclass
            order by 1
            """, [role.oid])
        if rows.cells.isEmpty { return nil }
        let databases = rows.firstColumn.joined(separator: ", ")
        return PostgresError.refused(
            doing, "the role owns objects in \(databases): drop them, or transfer them with `reassign owned`")
    }

    private func otherDatabases(thatKnow role: Role) throws(PostgresError) -> [String] {
        let rows = try ask(
            """
            select distinct d.datname from pg_shdepend s join pg_database d on d.oid = s.dbid
            where s.refclassid = 'pg_authid'::regclass and s.refobjid = $1::oid
            and d.datname <> current_database()
            """, [role.oid])
        return rows.firstColumn
    }

    // MARK: Databases

    public struct Database: Hashable, Sendable, Encodable {
        private enum CodingKeys: String, CodingKey {
            case name, owner, users
            case bytes = "size_bytes"
        }

        public let name: String
        public let owner: String
        public let bytes: Int64
        /// The size of the database as `pg_size_pretty` formats it, for example "7453 kB".
        public let size: String
        /// The roles that may log in and connect to the database.
        public fileprivate(set) var users: [String]
    }

    /// Lists all databases except templates.
    public func databases() throws(PostgresError) -> [Database] {
        let rows = try ask(
            """
            with d as materialized (
                select oid, datname, pg_get_userbyid(datdba) as owner, pg_database_size(oid) as size
                from pg_database where not datistemplate
            )
            select d.datname, d.owner, d.size, pg_size_pretty(d.size), r.rolname
            from d left join pg_roles r
            on r.rolcanlogin and has_database_privilege(r.oid, d.oid, 'connect')
            order by 1, 5
            """)
        var databases: [Database] = []
        for row in rows.cells {
            let name = row[0] ?? ""
            if databases.last?.name != name {
                let bytes = row[2].flatMap { Int64($0) } ?? 0
                databases.append(
                    Database(name: name, owner: row[1] ?? "", bytes: bytes, size: row[3] ?? "", users: []))
            }
            if let user = row[4] { databases[databases.count - 1].users.append(user) }
        }
        return databases
    }

    /// Creates a database.
    ///
    /// - Parameter owner: The role that will own the database. If it is nil, an agent uses the operator's
    ///   role as long as that role exists. In all other cases the connected role becomes the owner.
    public func createDatabase(_ name: String, owner: String?) throws(PostgresError) {
        let database = try SQLIdentifier.quoted(name)
        guard let owner = owner == nil ? try existingOperatorRole() : owner else {
            try ask("create database \(database)")
            return
        }
        let role = try SQLIdentifier.quoted(owner)
        try ask("create database \(database) owner \(role)")
    }

    private func existingOperatorRole() throws(PostgresError) -> String? {
        guard let role = cluster?.credentials.operatorRole else { return nil }
        return try ask("select rolname from pg_roles where rolname = $1::text", [role]).value
    }

    /// Drops a database, unless the cluster needs it.
    ///
    /// - Parameter isForced: Whether to terminate the sessions that are connected to the database. If it is
    ///   false, Postgres refuses the drop while such sessions exist.
    public func dropDatabase(_ name: String, isForced: Bool) throws(PostgresError) {
        if name == AgentDatabase.usual || name == session.database {
            throw PostgresError.refused("dropping \(name)", "the cluster needs that database")
        }
        let database = try SQLIdentifier.quoted(name)
        try ask("drop database \(database)\(isForced ? " with (force)" : "")")
    }

    // MARK: Shared functions

    struct Role {
        let oid: String
        let quoted: String
        let canLogin: Bool
        let isSuperuser: Bool
    }

    @discardableResult
    func ask(_ statement: String, _ values: [String?] = []) throws(PostgresError) -> Connection.Rows {
        try session.query(statement, values, until: .after(AccountManager.timeout))
    }

    /// Runs several statements as one transaction.
    func runInTransaction(_ statements: [String]) throws(PostgresError) {
        // Postgres runs all statements of one query string in a single transaction, and commits that
        // transaction before it replies to the last statement.
        _ = try session.command(statements.joined(separator: "; "), until: .after(AccountManager.timeout))
    }

    /// Looks up the role called `name`, and returns nil if it does not exist. `doing` describes the operation
    /// for error messages.
    ///
    /// - Throws: If the query fails, or if the role is protected and must not be changed.
    func findRole(_ name: String, _ doing: String) throws(PostgresError) -> Role? {
        let quoted = try SQLIdentifier.quoted(name)
        // OIDs below 16384 belong to the built-in roles and the bootstrap superuser, which are protected.
        // When this code runs outside an agent, it recognizes the agents' roles by their lines in
        // pg_hba.conf, because this node's settings may name different roles.
        let rows = try ask(
            """
            select oid, rolcanlogin, oid < 16384 or $2::boolean and rolreplication and rolname in
                   (select unnest(user_name) from pg_hba_file_rules where database @> '{all,replication}'),
                   rolsuper
            from pg_roles where rolname = $1::text
            """, [name, cluster == nil ? "t" : "f"])
        guard let row = rows.first, let oid = row[0] else { return nil }
        if row[2] == "t" || neededRoles.contains(name) {
            throw PostgresError.refused(
                doing,
                "the role \(name) is protected, because the cluster needs that role, or because you "
                    + "are logged in as that role")
        }
        return Role(oid: oid, quoted: quoted, canLogin: row[1] == "t", isSuperuser: row[3] == "t")
    }

    /// Forbids logins of `role` and terminates its sessions. After a successful return, the role has no
    /// session on the primary and cannot open one.
    func shutOut(_ role: Role) throws(PostgresError) {
        try ask("alter role \(role.quoted) nologin")
        do throws(PostgresError) { try endSessions(of: role.oid) } catch {
            try restoreLogin(role)
            throw error
        }
    }

    /// Terminates the sessions of the role with the given OID, and repeats until no session is left and the
    /// server sees that the role may not log in. A standby sees that only after it has replayed the change.
    /// Repeating also catches a login that was in progress.
    func endSessions(of oid: String) throws(PostgresError) {
        let deadline = Deadline.after(.seconds(20))
        let ending = """
            select (select count(pg_terminate_backend(pid)) from pg_stat_activity
                    where usesysid = $1::oid and backend_type in ('client backend', 'walsender'))
                   + (select count(*) from pg_roles where oid = $1::oid and rolcanlogin)
            """
        while try session.query(ending, [oid], until: deadline).value != "0" {
            if deadline.isPast { throw PostgresError(.timedOut, "terminating the role's sessions") }
            Deadline.pause(.milliseconds(50))
        }
    }

    /// Undoes `shutOut`: allows `role` to log in again if it could log in before.
    private func restoreLogin(_ role: Role) throws(PostgresError) {
        if role.canLogin { try ask("alter role \(role.quoted) login") }
    }
}

/// Quotes SQL identifiers, which cannot be passed to a statement as query parameters.
enum SQLIdentifier {
    /// The maximum length of an identifier, in bytes. Postgres would truncate a longer name, which could then
    /// refer to a different object.
    private static let longest = 63

    static func quoted(_ name: String) throws(PostgresError) -> String {
        guard !name.isEmpty, name.utf8.count <= longest, !name.utf8.contains(0) else {
            throw PostgresError.refused(
                "the name '\(name)'", "a name must be 1 to \(longest) bytes long and contain no NUL character"
            )
        }
        return name.asSQLIdentifier
    }
}
