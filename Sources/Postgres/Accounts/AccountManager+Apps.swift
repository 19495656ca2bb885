internal import Platform

/// Implements `matriarch attach` and `matriarch detach`. An attached app has a role and a database of the
/// same name. A detached app keeps its role, its database and all grants, but the role is renamed and cannot
/// log in.
extension AccountManager {
    /// Returns the name of an app's role and database. For example, the app `My-Shop` gets `my_shop`, as it
    /// does on Fly.io.
    public static func name(ofApp app: String) -> String {
        String(app.lowercased().map { $0 == "-" ? "_" : $0 })
    }

    /// Returns the name that an app's role has while the app is detached.
    public static func detachedName(_ name: String) -> String { name + "_detached" }

    /// Creates a role and a database for an app, or gives a detached app its role and database back.
    ///
    /// A new app is first created in the detached state, and then attached in a single transaction. An
    /// interrupted attempt therefore leaves a detached app behind, and the next attempt continues from that
    /// state.
    ///
    /// - Returns: The new password of the app's role.
    public func attach(_ name: String, isSuperuser: Bool) throws(PostgresError) -> String {
        let kept = try findDetached(name)
        let password = SecureRandom.password()
        let verifier = try session.verifier(of: password, for: name)
        let role = try SQLIdentifier.quoted(name)
        let detached = try SQLIdentifier.quoted(AccountManager.detachedName(name))
        let isIsolated = try isolatesApplications()
        var undoing: [String] = []
        do throws(PostgresError) {
            if kept.role == nil {
                try ask("create role \(detached) nologin")
                undoing.append("drop role \(detached)")
            }
            if !kept.hasDatabase {
                // An isolated database accepts no connections until CONNECT is revoked from PUBLIC. Otherwise
                // another role could connect first, and its session would stay open.
                try ask("create database \(role) owner \(detached) allow_connections \(!isIsolated)")
                undoing.append("drop database \(role)")
            }
            let may = isSuperuser || kept.role?.isSuperuser == true
            let attributes = "login \(may ? "" : "no")superuser password '\(verifier)'"
            let opening = ["alter role \(detached) rename to \(role)", "alter role \(role) \(attributes)"]
            let isolating = [
                "revoke connect, temporary on database \(role) from public",
                "grant connect, temporary on database \(role) to \(role)",
                "alter database \(role) allow_connections true",
            ]
            try runInTransaction(opening + (isIsolated ? isolating : []))
        } catch {
            // If the session was lost, this cleanup fails too. The next attempt then reuses the leftover role
            // and database.
            for statement in undoing.reversed() { _ = try? ask(statement) }
            throw error
        }
        return password
    }

    private func isolatesApplications() throws(PostgresError) -> Bool {
        if let cluster { return cluster.isolatesApplications }
        return try AgentRoleComment.isolatesApplications(by: session, until: .after(.seconds(10)))
    }

    /// Looks up the role and the database that a detached app has left behind. Throws if an attached app, or
    /// an unrelated role or database, already uses the name.
    private func findDetached(_ name: String) throws(PostgresError) -> (role: Role?, hasDatabase: Bool) {
        let doing = "attaching \(name)"
        let detached = AccountManager.detachedName(name)
        let owner = try findOwner(ofDatabase: name)
        if try findRole(name, doing) != nil {
            throw PostgresError.refused(
                doing,
                owner == name
                    ? "the app is attached already, so its role and database exist. For a new "
                        + "password, run `matriarch detach`, which ends the app's sessions but keeps the "
                        + "data, and then attach the app again"
                    : "a role of that name already exists, without a database of its own: choose another "
                        + "name, or remove the role with `matriarch user drop`"
            )
        }
        if let owner, owner != detached {
            throw PostgresError.refused(
                doing, "a database of that name already exists, and is owned by \(owner): choose another name"
            )
        }
        let role = try findRole(detached, doing)
        if role?.canLogin == true {
            throw PostgresError.refused(doing, "\(detached) is an existing login role: choose another name")
        }
        return (role, owner != nil)
    }

    /// Detaches an app: forbids logins of the app's role, terminates its sessions, and renames the role. It
    /// is safe to repeat an interrupted call.
    ///
    /// - Returns: The role's OID, which the caller passes to `endSessions` on the standbys.
    public func detach(_ name: String) throws(PostgresError) -> String {
        let doing = "detaching \(name)"
        let detached = AccountManager.detachedName(name)
        guard let role = try findRole(name, doing) else {
            throw PostgresError.refused(doing, "the app is not attached")
        }
        guard try findOwner(ofDatabase: name) == name else {
            throw PostgresError.refused(
                doing,
                "the app is not attached, so there is nothing to detach. An attached app has a role that "
                    + "owns a database of the same name. The role \(name) exists, but does not own a "
                    + "database named \(name)")
        }
        if try findRole(detached, doing) != nil {
            throw PostgresError.refused(
                doing,
                "detaching renames the app's role to \(detached), but that name is taken. First drop "
                    + "or rename the existing role \(detached)")
        }
        let newName = try SQLIdentifier.quoted(detached)
        try shutOut(role)
        try ask("alter role \(role.quoted) rename to \(newName)")
        return role.oid
    }

    private func findOwner(ofDatabase name: String) throws(PostgresError) -> String? {
        try ask("select pg_get_userbyid(datdba) from pg_database where datname = $1::text", [name]).value
    }
}
