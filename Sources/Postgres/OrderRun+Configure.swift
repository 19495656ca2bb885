internal import Consensus
internal import Glibc
internal import Platform
internal import Supervision

/// Bringing a running Postgres in line with the document: settings first, because clients wait for them.
extension OrderRun {
    private static let patience = Duration.seconds(10)
    /// How soon a reload must show in a new session.
    private static let reloadPatience = Duration.seconds(3)

    func configure(_ configuration: ManagedConfiguration) throws -> PostgresOutcome.Result {
        let session = try openFirstSession(configuration.settings)
        try ClusterSettingsFile(site: site).proveIfRead()
        let inRecovery = try session.query("select pg_is_in_recovery()", until: deadline).value == "t"
        guard inRecovery != configuration.isPrimary else {
            throw PostgresError.refused(
                "configuring Postgres",
                "it is a \(inRecovery ? "standby" : "primary"), the document says otherwise")
        }
        if !inRecovery {
            let place = try bringPrimary(configuration, session)
            try bringRoles(session, configuration.credentials)
            tryToBringSlots(session, configuration.slots)
            try releaseCopies(session)
            do { try bringFunctions(session) } catch {
                // Nothing depends on them: clients do not wait for this.
                Log.warning("the functions for applications are missing", [("error", "\(error)")])
            }
            return .secured(at: place)
        }
        try bringStandby(configuration, session)
        tryToBringSlots(session, configuration.slots)
        let kept = try KeptPasswords(configuration.credentials, session, until: deadline)
        if !verified.holds(kept) {
            // Tried while nobody waits for it. Wrong ones are the primary's to mend.
            var isProven = false
            let wrong = wrongPasswords(configuration.credentials, isProven: &isProven)
            if wrong.isEmpty, isProven { verified.note(kept) }
        }
        return .done
    }

    /// What the cluster set before may let nobody in: then its settings of now are loaded without a session,
    /// and the next attempt gets in.
    private func openFirstSession(_ settings: [PostgresSetting]) throws -> Session {
        do throws(PostgresError) { return try openSession() } catch {
            if let postmaster = Postmaster.find(site), try ClusterSettingsFile(site: site).write(settings) {
                try postmaster.signal(SIGHUP)
            }
            throw error
        }
    }

    /// Clients don't wait for slots. Those that are missing are made each time that slots are tended.
    private func tryToBringSlots(_ session: Session, _ wanted: [String]) {
        do { try bringSlots(session, wanted) } catch {
            Log.warning("a member may lack its replication slot", [("error", "\(error)")])
        }
    }

    private func bringStandby(_ configuration: ManagedConfiguration, _ session: Session) throws {
        let rule = ManagedSettings.rule(configuration.synchronousStandbys)
        let before = try RuleInForce(session, until: deadline)
        let reset = try resetAutomaticSettings(session)
        if try settings.write(configuration) || reset || before.rule != rule {
            _ = try session.query("select pg_reload_conf()", until: deadline)
        }
        try checkFiles(try awaitRule(rule))
    }

    var deadline: Int64 { Deadline.after(Self.patience) }

    /// ALTER SYSTEM beats every file: managed keys are taken out of its reach.
    func resetAutomaticSettings(_ session: Session) throws -> Bool {
        let rows = try session.query(
            "select distinct name from pg_file_settings where sourcefile like '%/postgresql.auto.conf'",
            until: deadline)
        let keys = rows.cells.compactMap { $0[0] }.filter(settings.manages).sorted()
        // Known words only, so that no quoting is needed.
        for key in keys { _ = try session.query("alter system reset \(key)", until: deadline) }
        if !keys.isEmpty { noteRemoved(keys) }
        return !keys.isEmpty
    }

    /// Waits until a new session has the rule: one that was there before would not tell.
    ///
    /// - Returns: a session that began after that one. The first may have heard of the reload itself while
    ///   the postmaster was still telling the others; this one could only begin when all had been told.
    func awaitRule(_ expected: String) throws -> Session {
        try awaitRule(expected) { try openSession() }
        return try openSession()
    }

    /// Waits until the session that `witness` gives has the rule.
    func awaitRule(_ expected: String, by witness: () throws -> Session) throws {
        let limit = Deadline.after(Self.reloadPatience)
        while true {
            let rule = try RuleInForce(try witness(), until: deadline).rule
            if rule == expected { return }
            if Deadline.isPast(limit) {
                throw PostgresError.refused(
                    "configuring Postgres",
                    "synchronous_standby_names is '\(rule)' after the reload, not '\(expected)'")
            }
            Deadline.pause(.milliseconds(5))
        }
    }

    /// Errors in pg_hba leave the old rules in force.
    func checkFiles(_ session: Session) throws {
        let wrong = try session.query(
            "select line_number, error from pg_hba_file_rules where error is not null limit 1",
            until: deadline)
        if let row = wrong.first {
            throw PostgresError.refused(
                "configuring Postgres", "pg_hba line \(row[0] ?? "?"): \(row[1] ?? "")")
        }
    }

    // MARK: roles

    func bringRoles(_ session: Session, _ credentials: Credentials) throws {
        let rows = try session.query(
            """
            select rolname, rolsuper, rolreplication, rolcanlogin and coalesce(rolvaliduntil > now(), true)
            from pg_roles
            where rolname = any(array[$1, $2, $3])
            """, [credentials.operatorRole, credentials.adminRole, credentials.replicationRole],
            until: deadline)
        let known = Dictionary(rows.cells.map { ($0[0] ?? "", $0.dropFirst().map { $0 == "t" }) }) { $1 }
        try bring(credentials.operatorRole, known, superuser: true, replication: true, session)
        try bring(credentials.adminRole, known, superuser: true, replication: true, session)
        try bring(credentials.replicationRole, known, superuser: false, replication: true, session)
        try grantRewind(session, credentials.replicationRole)
        try bringPasswords(session, credentials)
    }

    private func bringPasswords(_ session: Session, _ credentials: Credentials) throws {
        if verified.holds(try KeptPasswords(credentials, session, until: deadline)) { return }
        let wereRight = verified.credentials == credentials
        var isProven = false
        for (role, password) in wrongPasswords(credentials, isProven: &isProven) {
            let verifier = try session.verifier(of: password, for: role)
            try alter(session, "alter role %I password %L", [role, verifier])
            if wereRight { note("the password of \(role) was changed by hand: the cluster's is set again") }
        }
        // Looked up before they are tried: what somebody changes after that is seen the next time.
        let kept = try KeptPasswords(credentials, session, until: deadline)
        let still = wrongPasswords(credentials, isProven: &isProven).map(\.role).joined(separator: ", ")
        if isProven, still.isEmpty { verified.note(kept) }
        if still.isEmpty { return }
        // Clients of others need not wait until somebody has mended that.
        let trouble = "the passwords of \(still) were set but don't work"
        if verified.isNews("passwords", trouble) { note(trouble) }
    }

    private func bring(
        _ role: String, _ known: [String: [Bool]], superuser: Bool, replication: Bool, _ session: Session
    ) throws {
        let wanted = [superuser, replication, true]
        if known[role] == wanted { return }
        let verb = known[role] == nil ? "create" : "alter"
        let attributes =
            "\(superuser ? "" : "no")superuser \(replication ? "" : "no")replication login"
            + (known[role] == nil ? "" : " valid until 'infinity'")
        try alter(session, "\(verb) role %I \(attributes)", [role])
    }

    /// What pg_rewind reads from its source.
    private func grantRewind(_ session: Session, _ role: String) throws {
        let functions = [
            "pg_catalog.pg_ls_dir(text, boolean, boolean)", "pg_catalog.pg_stat_file(text, boolean)",
            "pg_catalog.pg_read_binary_file(text)",
            "pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)",
        ]
        let missing = try session.query(
            "select f from unnest($2::text[]) f where not has_function_privilege($1, f, 'execute')",
            [role, "{\"\(functions.joined(separator: "\",\""))\"}"], until: deadline)
        // A database that was closed to everybody must let it in all the same.
        let mayConnect = "select has_database_privilege($1, 'postgres', 'connect')"
        if try session.query(mayConnect, [role], until: deadline).value != "t" {
            try alter(session, "grant connect on database postgres to %I", [role])
        }
        for function in missing.cells.compactMap({ $0[0] }) {
            try alter(session, "grant execute on function \(function) to %I", [role])
        }
    }

    /// Runs a statement that takes no parameters, with names and literals quoted by the server.
    private func alter(_ session: Session, _ format: String, _ values: [String]) throws {
        let places = (0..<values.count).map { "$\($0 + 2)::text" }.joined(separator: ", ")
        let statement = try session.query(
            "select format($1::text, \(places))", [format] + values, until: deadline
        )
        .value
        // Our own sessions wait for no standby.
        _ = try session.query(statement ?? "", until: deadline)
    }

    /// The roles whose password does not let them in: tried, because nothing else proves it.
    ///
    /// - Parameter isProven: whether all others are known to be let in; a full server says nothing of that.
    private func wrongPasswords(
        _ credentials: Credentials, isProven: inout Bool
    ) -> [(role: String, password: String)] {
        let pairs = [
            (credentials.operatorRole, credentials.operatorPassword),
            (credentials.replicationRole, credentials.replicationPassword),
        ]
        let answers = pairs.map(letsIn)
        isProven = !answers.contains(nil)
        return zip(pairs, answers).filter { $0.1 == false }.map(\.0)
    }

    /// Nil when it was refused, or not answered, for another reason.
    private func letsIn(_ role: String, _ password: String) -> Bool? {
        var parameters = site.clientParameters
        parameters["user"] = role
        parameters["password"] = password
        do throws(PostgresError) {
            _ = try Session.open(parameters, until: deadline)
            return true
        } catch {
            return error.state?.isAuthorization == true || error.kind == .unreachable ? false : nil
        }
    }
}

/// The cluster's passwords, with what the server keeps of them: whoever sets one anew changes that.
struct KeptPasswords: Hashable, Sendable {
    let credentials: Credentials
    private let verifiers: [[String?]]

    init(_ credentials: Credentials, _ session: Session, until deadline: Int64) throws(PostgresError) {
        self.credentials = credentials
        verifiers = try session.query(
            "select rolname, rolpassword from pg_authid where rolname = any(array[$1, $2]) order by rolname",
            [credentials.operatorRole, credentials.replicationRole], until: deadline
        ).cells
    }
}
