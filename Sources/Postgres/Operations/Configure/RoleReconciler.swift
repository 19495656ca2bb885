internal import Platform
internal import Supervision

/// Creates and repairs the two database roles that the agents use: the agent's superuser role and the
/// replication role. It also sets the password of the operator's role, once for each revision of that
/// password (docs/internals/postgres.md: Roles).
struct RoleReconciler {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Opens a session for maintaining roles. On a primary, the agent's own role is repaired first if
    /// somebody has locked it out. On a primary the session also moves to a database in which the agent can
    /// stay connected without getting in the way of users.
    func openRepairSession(_ credentials: Credentials?, pausesLogging: Bool = false) throws -> Connection {
        var session = try context.openSession()
        if pausesLogging { try session.pauseLogging(until: context.deadline) }
        if Files.exists(instance.standbySignal) { return session }
        // The data of a newly promoted standby cluster lacks the agent's role, so the agent has logged in as
        // another superuser. It creates its own role now, before pg_hba refers to that role.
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
        guard try session.isInForeignDatabase || AgentDatabase.isLimited(session, until: context.deadline)
        else {
            return session
        }
        try session.resumeLogging(until: context.deadline)
        do { return try AgentDatabase(instance: instance).createSpareDatabase(session) } catch {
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
        let isFirstPrimary = AgentRoleComment.cluster(in: marker) != configuration.clusterID
        try reconcileOwnRoles(session, configuration.credentials, known, wereOthers: isFirstPrimary)
        if isFirstPrimary, let role = configuration.formerSourceRole {
            grantRewindToSourceRole(role, session)
        }
        try setOperatorPassword(session, configuration, known)
    }

    /// Grants the privileges for pg_rewind to `role`, the role with which this cluster replicated from its
    /// source when it was a standby cluster. The former source may come back with diverged WAL, and then
    /// needs a rewind.
    ///
    /// The privileges are granted only to a role with the REPLICATION attribute, which can read all data
    /// files anyway.
    private func grantRewindToSourceRole(_ role: String, _ session: Connection) {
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

    /// Repairs the agent's role and the replication role. The periodic maintenance calls this function, so
    /// that a repair need not wait for the next configuration change.
    func reconcileOwnRoles(_ session: Connection, _ credentials: Credentials) throws {
        try reconcileOwnRoles(session, credentials, try attributes(of: credentials, session))
    }

    /// Repairs the attributes of the agent's role and of the replication role, and the replication role's
    /// privileges and password.
    ///
    /// - Parameter wereOthers: Whether the data was last written by another cluster, which has set its own
    ///   passwords. A wrong password is then expected, and is not reported as a manual change.
    private func reconcileOwnRoles(
        _ session: Connection, _ credentials: Credentials, _ known: [String: Role], wereOthers: Bool = false
    ) throws {
        try reconcile(credentials.adminRole, known, superuser: true, session)
        try reconcile(credentials.replicationRole, known, superuser: false, session)
        var failure: String?
        do {
            try grantRewind(session, credentials.replicationRole)
            try pinSessionSettings(credentials.replicationRole, session)
        } catch {
            // Standbys can stream without these privileges, so this failure must not keep clients waiting.
            // The periodic job `MaintainSlots` retries.
            failure =
                "the agent could not set the privileges or settings of \(credentials.replicationRole), "
                + "and will try again. Until then, clones and rewinds may fail. Error: \(error)"
        }
        context.note(failure, ifNewAbout: "rights")
        try reconcileReplicationPassword(session, credentials, wasOthers: wereOthers)
    }

    /// The attributes and the SQL comment of an existing role.
    private struct Role {
        /// Three flags, in this order: whether the role is a superuser, may replicate, and may log in.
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

    /// Sets the password of the operator's role, unless the comment on the agent's role (`AgentRoleComment`)
    /// shows that this revision of the password has been set already. Other changes that the operator has
    /// made to the role are kept.
    private func setOperatorPassword(
        _ session: Connection, _ configuration: ManagedConfiguration, _ known: [String: Role]
    ) throws {
        let (credentials, marker) = (configuration.credentials, AgentRoleComment.text(configuration))
        let (role, before) = (credentials.operatorRole, known[credentials.adminRole]?.comment)
        if before == marker { return }
        if before == AgentRoleComment.adoptedWithPassword
            || configuration.keepsOperatorPassword && known[role] != nil,
            configuration.security?.operatorPasswordRevision ?? 0 == 0
        {
            return try alter(session, "comment on role %I is %L", [credentials.adminRole, marker])
        }
        let verifier = try session.verifier(of: credentials.operatorPassword, for: role)
        // In data that Matriarch has adopted, an existing role of this name may have any attributes. So the
        // first time, the role is also made a superuser that can log in.
        let isNew = known[role] == nil || !AgentRoleComment.isMarker(before)
        let first = isNew ? Self.repair(known[role], superuser: true).map { $0 + "; " } : nil
        // The statements are sent in one query, so the password and the comment commit in one transaction.
        try alter(
            session, (first ?? "") + "alter role %1$I password %2$L; comment on role %3$I is %4$L",
            [role, verifier, credentials.adminRole, marker])
    }

    /// Stores the session settings that the replication role needs, with `ALTER ROLE … IN DATABASE … SET` for
    /// the current database. Settings of that form override those that users have set for the role, the
    /// database or the server.
    private func pinSessionSettings(_ role: String, _ session: Connection) throws {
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
        let found = try ReplicationPasswordState(credentials, session, until: context.deadline)
        if context.verified.holds(found) { return }
        let role = credentials.replicationRole
        // A role without a password is not tested. The login would certainly fail, and would only put an
        // error into the server log.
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
        // Read the stored password hash before testing the login. If somebody changes the password in
        // between, the hash then differs at the next check, and the test is repeated.
        let kept = try ReplicationPasswordState(credentials, session, until: context.deadline)
        let isAccepted = acceptsReplicationPassword(credentials)
        if isAccepted == true { context.verified.note(kept) }
        guard isAccepted == false else { return }
        // The failure is reported but not thrown, because clients with other roles need not wait until
        // somebody has fixed it.
        let failure =
            "the password of \(credentials.replicationRole) was set, but Postgres rejected a test login "
            + "with that password"
        context.note(failure, ifNewAbout: "passwords")
    }

    /// Creates the role if it is missing, or restores its attributes if they are wrong.
    ///
    /// - Returns: Whether anything had to be changed.
    @discardableResult
    private func reconcile(
        _ role: String, _ known: [String: Role], superuser: Bool, _ session: Connection
    ) throws -> Bool {
        guard let format = Self.repair(known[role], superuser: superuser) else { return false }
        try alter(session, format, [role])
        return true
    }

    /// Returns the SQL that creates a missing role or restores the role's required attributes, as a template
    /// for Postgres' `format()`. It returns nil if the role already has those attributes.
    private static func repair(_ role: Role?, superuser: Bool) -> String? {
        let rights = "\(superuser ? "" : "no")superuser replication login"
        guard let role else { return "create role %1$I \(rights)" }
        if role.rights == [superuser, true, true] { return nil }
        return "alter role %1$I \(rights) valid until 'infinity' connection limit -1"
    }

    /// Grants `role` the right to execute the functions with which pg_rewind reads files from its source
    /// server.
    private func grantRewind(_ session: Connection, _ role: String) throws {
        let functions = [
            "pg_catalog.pg_ls_dir(text, boolean, boolean)", "pg_catalog.pg_stat_file(text, boolean)",
            "pg_catalog.pg_read_binary_file(text)",
            "pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)",
        ]
        let missing = try session.query(
            "select f from unnest($2::text[]) f where not has_function_privilege($1, f, 'execute')",
            [role, "{\"\(functions.joined(separator: "\",\""))\"}"], until: context.deadline)
        // The role must be able to connect even if CONNECT on the database was revoked from PUBLIC.
        let mayConnect = "select has_database_privilege($1, current_database(), 'connect')"
        if try session.query(mayConnect, [role], until: context.deadline).value != "t" {
            try alter(session, "grant connect on database %I to %I", [session.database, role])
        }
        for function in missing.firstColumn {
            try alter(session, "grant execute on function \(function) to %I", [role])
        }
    }

    /// Runs a utility statement, which can't take bind parameters. The server first builds the statement with
    /// `format()`, so that the identifiers and literals in `values` are quoted safely.
    private func alter(_ session: Connection, _ format: String, _ values: [String]) throws {
        let placeholders = (0..<values.count).map { "$\($0 + 2)::text" }.joined(separator: ", ")
        let statement = try session.query(
            "select format($1::text, \(placeholders))", [format] + values, until: context.deadline
        )
        .value
        try session.resumeLogging(until: context.deadline)
        // The agent's sessions use `synchronous_commit = local`, so this commit does not wait for a standby.
        _ = try session.command(statement ?? "", until: context.deadline)
    }

    /// Tests the replication role's password by logging in with it, which is the only proof that the password
    /// works.
    ///
    /// - Returns: Whether the login succeeded. The result is nil if the server refused the login for a reason
    ///   other than authentication, such as too many connections.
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

/// The replication role's expected password, together with the password hash (the *verifier*) that Postgres
/// stores for the role. The hash changes whenever the password is set, so a pair that has passed a test login
/// needs no further test.
struct ReplicationPasswordState: Hashable, Sendable {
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
