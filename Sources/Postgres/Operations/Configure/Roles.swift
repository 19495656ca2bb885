internal import Platform
internal import Supervision

/// Keeps the agents' two roles as they need them, and sets the password of the operator's role once for each
/// revision (docs/internals/postgres.md: Roles).
struct Roles {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Opens a session for maintaining roles. On a primary it is in a database that the agent may stay in,
    /// and the agent's own role is repaired first if somebody has locked it out.
    func openRepairSession(_ credentials: Credentials?, pausesLogging: Bool = false) throws -> Connection {
        var session = try context.openSession()
        if pausesLogging { try session.pauseLogging(until: context.deadline) }
        if Files.exists(instance.standbySignal) { return session }
        // The first primary of a standby cluster makes its role before pg_hba names it.
        if let credentials, session.user != credentials.adminRole,
            session.user == instance.localParameters["user"]
        {
            try reconcile(
                credentials.adminRole, attributes(of: credentials, session), superuser: true, session)
        } else if let credentials, session.user != credentials.adminRole,
            try reconcile(
                credentials.adminRole, attributes(of: credentials, session), superuser: true, session)
        {
            context.note(
                "the agent has repaired its role \(credentials.adminRole), which was changed by "
                    + "hand. The agent can log in as a superuser again"
            )
            session = try context.openSession()
        }
        guard try session.isBorrowed || AgentDatabase.isLimited(session, until: context.deadline) else {
            return session
        }
        try session.resumeLogging(until: context.deadline)
        do { return try AgentDatabase(instance: instance).leave(session) } catch {
            Log.warning(
                "the agent stays connected to the database \(session.database), so that database may "
                    + "be impossible to drop or rename for now. The agent could not switch to a database "
                    + "of its own",
                [("error", "\(error)")])
            return session
        }
    }

    func reconcileRoles(_ session: Connection, _ configuration: ManagedConfiguration) throws {
        context.verified.note(configuration.credentials)
        let known = try attributes(of: configuration.credentials, session)
        let marker = known[configuration.credentials.adminRole]?.comment
        let isFirstPrimary = RoleMarker.cluster(in: marker) != configuration.clusterID
        try reconcileOwnRoles(session, configuration.credentials, known, wereOthers: isFirstPrimary)
        if isFirstPrimary, let role = configuration.formerSourceRole { letRewind(role, session) }
        try setOperatorPassword(session, configuration, known)
    }

    /// The former source may come back with diverged WAL. A role that replicates can read all files anyway.
    private func letRewind(_ role: String, _ session: Connection) {
        do {
            let question = "select rolreplication from pg_roles where rolname = $1"
            guard try session.query(question, [role], until: context.deadline).value == "t" else { return }
            try grantRewind(session, role)
        } catch {
            context.note(
                "the agent could not grant the role \(role) the privileges for pg_rewind. Unless you "
                    + "grant them, the former source cluster may need a full clone if it rejoins with "
                    + "diverged WAL. Error: \(error)")
        }
    }

    /// Repairs the agents' roles between two configurations.
    func reconcileOwnRoles(_ session: Connection, _ credentials: Credentials) throws {
        try reconcileOwnRoles(session, credentials, try attributes(of: credentials, session))
    }

    /// - Parameter wereOthers: another site has written the data, and has set its own passwords.
    private func reconcileOwnRoles(
        _ session: Connection, _ credentials: Credentials, _ known: [String: Role], wereOthers: Bool = false
    ) throws {
        try reconcile(credentials.adminRole, known, superuser: true, session)
        try reconcile(credentials.replicationRole, known, superuser: false, session)
        var failure: String?
        do {
            try grantRewind(session, credentials.replicationRole)
            try shield(credentials.replicationRole, session)
        } catch {
            // Standbys stream without these rights, so clients do not wait. Each round of `MaintainSlots`
            // tries again.
            failure =
                "the agent could not set the privileges or settings of \(credentials.replicationRole), "
                + "and will try again. Until then, clones and rewinds may fail. Error: \(error)"
        }
        context.note(failure, ifNewAbout: "rights")
        try reconcileReplicationPassword(session, credentials, wasOthers: wereOthers)
    }

    private struct Role {
        /// Whether it is a superuser, may replicate, and may log in.
        let rights: [Bool]
        let comment: String?
    }

    private func attributes(of credentials: Credentials, _ session: Connection) throws -> [String: Role] {
        let rows = try session.query(
            """
            select rolname, shobj_description(oid, 'pg_authid'), rolsuper, rolreplication,
                   rolcanlogin and coalesce(rolvaliduntil > now(), true) and (rolsuper or rolconnlimit = -1)
            from pg_roles where rolname = any(array[$1, $2, $3])
            """, credentials.roles, until: context.deadline)
        let roles = rows.cells.map { row in
            (row[0] ?? "", Role(rights: row.dropFirst(2).map { $0 == "t" }, comment: row[1]))
        }
        return Dictionary(roles) { $1 }
    }

    /// Whatever else the operator has done to that role stands.
    private func setOperatorPassword(
        _ session: Connection, _ configuration: ManagedConfiguration, _ known: [String: Role]
    ) throws {
        let (credentials, marker) = (configuration.credentials, RoleMarker.text(configuration))
        let (role, before) = (credentials.operatorRole, known[credentials.adminRole]?.comment)
        if before == marker { return }
        if before == RoleMarker.adoptedWithPassword
            || configuration.keepsOperatorPassword && known[role] != nil,
            configuration.security?.operatorPasswordRevision ?? 0 == 0
        {
            return try alter(session, "comment on role %I is %L", [credentials.adminRole, marker])
        }
        let verifier = try session.verifier(of: credentials.operatorPassword, for: role)
        // In adopted data a role of that name may be anything.
        let isNew = known[role] == nil || !RoleMarker.isMarker(before)
        let first = isNew ? Self.repair(known[role], superuser: true).map { $0 + "; " } : nil
        // Statements that are sent as one text are one transaction.
        try alter(
            session, (first ?? "") + "alter role %1$I password %2$L; comment on role %3$I is %4$L",
            [role, verifier, credentials.adminRole, marker])
    }

    /// Sets the replication role's options for this database, where they override all other stored settings.
    private func shield(_ role: String, _ session: Connection) throws {
        let present = try session.query(
            """
            select unnest(setconfig) from pg_db_role_setting
            where setrole = (select oid from pg_roles where rolname = $1)
                  and setdatabase = (select oid from pg_database where datname = current_database())
            """, [role], until: context.deadline
        ).firstColumn
        for (name, value) in SessionOptions.ofReplicationRole(on: session.version)
        where !present.contains("\(name)=\(value)") {
            try alter(
                session, "alter role %I in database %I set \(name) = %L", [role, session.database, value])
        }
    }

    private func reconcileReplicationPassword(
        _ session: Connection, _ credentials: Credentials, wasOthers: Bool
    ) throws {
        let found = try KeptPasswords(credentials, session, until: context.deadline)
        if context.verified.holds(found) { return }
        let role = credentials.replicationRole
        // A login that is bound to fail would only put an error into the server log.
        let worked = found.verifier == nil ? false : acceptsReplicationPassword(credentials)
        if worked == true { return context.verified.note(found) }
        if worked == false {
            let verifier = try session.verifier(of: credentials.replicationPassword, for: role)
            try alter(session, "alter role %I password %L", [role, verifier])
            if !wasOthers, context.verified.hasWorked(found) {
                context.note(
                    "the password of \(role) was changed by hand: the cluster's password was restored")
            }
        }
        // The verifier is read before the password is tried, so that a later change is seen the next time.
        let kept = try KeptPasswords(credentials, session, until: context.deadline)
        let isAccepted = acceptsReplicationPassword(credentials)
        if isAccepted == true { context.verified.note(kept) }
        guard isAccepted == false else { return }
        // Clients with other roles need not wait until somebody has repaired this.
        let failure =
            "the password of \(credentials.replicationRole) was set, but Postgres rejected a test login "
            + "with that password"
        context.note(failure, ifNewAbout: "passwords")
    }

    /// - Returns: whether anything had to be changed.
    @discardableResult
    private func reconcile(
        _ role: String, _ known: [String: Role], superuser: Bool, _ session: Connection
    ) throws -> Bool {
        guard let format = Self.repair(known[role], superuser: superuser) else { return false }
        try alter(session, format, [role])
        return true
    }

    /// The format of the statement that gives a role its rights; nil when it has them.
    private static func repair(_ role: Role?, superuser: Bool) -> String? {
        let rights = "\(superuser ? "" : "no")superuser replication login"
        guard let role else { return "create role %1$I \(rights)" }
        if role.rights == [superuser, true, true] { return nil }
        return "alter role %1$I \(rights) valid until 'infinity' connection limit -1"
    }

    /// Grants the functions with which pg_rewind reads from its source.
    private func grantRewind(_ session: Connection, _ role: String) throws {
        let functions = [
            "pg_catalog.pg_ls_dir(text, boolean, boolean)", "pg_catalog.pg_stat_file(text, boolean)",
            "pg_catalog.pg_read_binary_file(text)",
            "pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)",
        ]
        let missing = try session.query(
            "select f from unnest($2::text[]) f where not has_function_privilege($1, f, 'execute')",
            [role, "{\"\(functions.joined(separator: "\",\""))\"}"], until: context.deadline)
        // The role must be able to connect even if the database was closed to everybody.
        let mayConnect = "select has_database_privilege($1, current_database(), 'connect')"
        if try session.query(mayConnect, [role], until: context.deadline).value != "t" {
            try alter(session, "grant connect on database %I to %I", [session.database, role])
        }
        for function in missing.firstColumn {
            try alter(session, "grant execute on function \(function) to %I", [role])
        }
    }

    /// Runs a statement that takes no parameters, with names and literals quoted by the server.
    private func alter(_ session: Connection, _ format: String, _ values: [String]) throws {
        let placeholders = (0..<values.count).map { "$\($0 + 2)::text" }.joined(separator: ", ")
        let statement = try session.query(
            "select format($1::text, \(placeholders))", [format] + values, until: context.deadline
        )
        .value
        try session.resumeLogging(until: context.deadline)
        // Our own sessions wait for no standby.
        _ = try session.command(statement ?? "", until: context.deadline)
    }

    /// Tries the replication role's password, because nothing else proves it.
    ///
    /// - Returns: nil when the login failed for another reason, such as a full server.
    func acceptsReplicationPassword(_ credentials: Credentials) -> Bool? {
        var parameters = instance.localParameters
        parameters["options"] = SessionOptions.unprivileged(on: instance.version)
        parameters["user"] = credentials.replicationRole
        parameters["password"] = credentials.replicationPassword
        do throws(PostgresError) {
            _ = try instance.openSession(with: parameters, until: context.deadline)
            return true
        } catch {
            return error.state?.isAuthorization == true || error.kind == .unreachable ? false : nil
        }
    }
}

/// The replication role's password with the server's verifier, which changes whenever a password is set anew.
struct KeptPasswords: Hashable, Sendable {
    let password: String
    let verifier: String?

    init(_ credentials: Credentials, _ session: Connection, until deadline: Deadline) throws(PostgresError) {
        password = credentials.replicationPassword
        verifier = try session.query(
            "select rolpassword from pg_authid where rolname = $1", [credentials.replicationRole],
            until: deadline
        ).value
    }
}
