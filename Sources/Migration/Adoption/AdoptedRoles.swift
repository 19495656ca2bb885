internal import Platform
internal import Postgres

/// Checks the existing roles of a primary that `matriarch adopt` takes over, and creates the agent's own
/// superuser role in it. The agent creates all other roles later.
struct AdoptedRoles {
    let old: PostgresInstance
    /// The node's settings for the new cluster. It is nil when a copy of a member's data is adopted, because
    /// the roles in a copy simply get the new cluster's passwords.
    let terms: AdoptionNodeSettings?

    private var operatorRole: String { old.operatorRole ?? "" }

    /// A query that returns one string of four flags, each `t` or `f`. In order, they say whether:
    /// - a role with the agent's role name exists but was not created by Matriarch;
    /// - the replication role exists;
    /// - the administrators' role has a password;
    /// - the agent's role exists and was created by Matriarch.
    private var question: String {
        let admin = old.adminRole.asSQLLiteral
        return """
            select concat(bool_or(rolname = \(admin) and not ours), \
            bool_or(rolname = \((terms?.replicationRole ?? "").asSQLLiteral)), \
            bool_or(rolname = \(operatorRole.asSQLLiteral) and rolpassword is not null), \
            bool_or(rolname = \(admin) and ours)) as flags \
            from pg_authid, lateral (select coalesce(shobj_description(pg_authid.oid, 'pg_authid'), '') \
            like '%matriarch%' as ours) mark
            """
    }

    /// The parsed result of `question`: which of the relevant roles exist in the database.
    private struct ExistingRoleFlags {
        let isAdminTaken: Bool
        let hasReplicationRole: Bool
        let hasPassword: Bool
        /// Whether the agent's role was created by Matriarch, that is, by an agent or by an earlier run of
        /// `adopt`.
        let isKnown: Bool

        init?(_ flags: (some StringProtocol)?) {
            guard let flags = flags?.map({ $0 == "t" }), flags.count == 4 else { return nil }
            (isAdminTaken, hasReplicationRole, hasPassword, isKnown) = (
                flags[0], flags[1], flags[2], flags[3]
            )
        }
    }

    private var statement: String {
        let role = old.adminRole.asSQLLiteral
        var body =
            "if not exists (select from pg_roles where rolname = \(role)) then "
            + "execute format('create role %I', \(role)); end if; "
            + "execute format('alter role %I superuser login', \(role)); "
        if let terms {
            let keeps =
                terms.operatorPassword != nil
                ? "false"
                : "exists (select from pg_authid where rolname = \(operatorRole.asSQLLiteral) and "
                    + "rolpassword is not null)"
            body +=
                "execute format('comment on role %I is %L', \(role), case when \(keeps) then "
                + "\(AgentRoleComment.adoptedWithPassword.asSQLLiteral) else "
                + "\(AgentRoleComment.adopted.asSQLLiteral) end); "
        }
        return "do " + "begin \(body)end".asSQLLiteral
    }

    /// Adds the obstacles and notes that concern roles to `report`. Roles can be read only through a session
    /// on a running server. Without one, the report says that the roles were not checked.
    func examine(_ server: PreAdoptionServer, into report: inout AdoptionReport) throws {
        guard let terms else { return }
        guard let found = ExistingRoleFlags(try server.ask(question).value) else {
            return report.lines += [
                "could not check whether the roles \(old.adminRole) and \(terms.replicationRole) "
                    + "exist already. If they do, Matriarch will take them over for its own use. To keep "
                    + "such a role unchanged, set admin_role or replication_role to another name",
                terms.operatorPassword == nil
                    ? "the role \(operatorRole) keeps its password, if it has one"
                    : passwordNote(hasPassword: true),
            ]
        }
        if found.isAdminTaken {
            report.obstacles.append(
                "the role \(old.adminRole) exists already, and the agent needs a role of its own: "
                    + "set admin_role to an unused name on all nodes")
        }
        if found.hasReplicationRole, !found.isKnown, !terms.isReplicationPasswordGiven {
            report.obstacles.append(
                "the role \(terms.replicationRole) exists already. Matriarch would change its "
                    + "password and allow only cluster members to use it: set replication_role to an "
                    + "unused name on all nodes")
        } else {
            report.lines += notes(found)
        }
    }

    private func notes(_ found: ExistingRoleFlags) -> [String] {
        guard let terms else { return [] }
        var notes = [passwordNote(hasPassword: found.hasPassword)]
        if found.isAdminTaken {
            notes.append(
                "the role \(old.adminRole) will be the agent's superuser role. Only the agent "
                    + "can log in with it")
        }
        if found.hasReplicationRole {
            notes.append(
                "the role \(terms.replicationRole) will get the cluster's replication password, and "
                    + "only cluster members may use it. An existing standby that logs in with this role "
                    + "receives no WAL until you adopt that standby too")
        }
        return notes
    }

    private func passwordNote(hasPassword: Bool) -> String {
        if terms?.operatorPassword != nil {
            return "the role \(operatorRole) will get the password that is in operator_password_file"
        }
        guard hasPassword else {
            return "the role \(operatorRole) has no password, so the agent will generate one"
        }
        return
            "`matriarch connect` can't use the password of the role \(operatorRole) yet, because "
            + "Matriarch does not know it. The role keeps its password. To give it to Matriarch after the "
            + "adoption, put that same password into a file and run this command ('operator' stands for "
            + "\(operatorRole)): matriarch password rotate operator --password-file FILE"
    }

    /// Creates the agent's role through a session on the running server. Clients can keep writing meanwhile,
    /// so this adds no downtime.
    func make(by server: PreAdoptionServer) throws { _ = try server.ask(statement) }

    /// Creates the agent's role in single-user mode, in which no client can connect and no password is
    /// needed.
    ///
    /// - Returns: The notes on existing roles, which `examine` could not produce without a session.
    func createInSingleUserMode() throws -> [String] {
        let (isSuccess, output, error) = try TemporaryPostgresServer.runInSingleUserMode(
            old, question + "\n" + statement, [("shared_buffers", "16MB"), ("huge_pages", "off")],
            until: .after(.seconds(280)))
        guard isSuccess, !error.contains("ERROR:"), !error.contains("FATAL:"),
            let found = ExistingRoleFlags(output.firstMatch(of: #/flags = "([tf]*)"/#)?.1)
        else {
            let said = old.cause(ofFailed: "adopt", saying: error + output)
            throw PostgresError.refused("creating the role \(old.adminRole)", said)
        }
        return notes(found)
    }
}
