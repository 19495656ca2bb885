internal import Glibc
internal import Platform
internal import Synchronization

/// The agent's way in while somebody has locked its own role out (docs/internals/postgres.md: Roles).
///
/// For the time of one login, first lines in pg_hba and pg_ident let the agent's system user in by peer as
/// another superuser. If the agent dies meanwhile, the next `configure` or start writes both files anew.
struct SpareLogin {
    let instance: PostgresInstance

    private static let mark = "  # for one login of matriarchd"
    /// Each attempt reloads Postgres twice, so one that failed is not repeated sooner.
    private static let retryAfter = Duration.seconds(5)
    /// The lock on both files. It holds when all superusers were last refused, for each data directory.
    private static let files = Mutex<[String: Instant]>([:])

    /// Runs what writes pg_hba or pg_ident, so that no login puts an older text back.
    static func excluded(during write: () throws -> Bool) throws -> Bool {
        try files.withLock { _ in try write() }
    }

    // MARK: the superusers

    /// This file keeps the superusers that were last seen, since they cannot be queried without a session.
    private var file: String { instance.runtimeDirectory + "/superusers" }

    /// Records the other superusers that may log in. Only one thread may call this.
    func remember(by session: Connection, until deadline: Deadline) throws {
        let question = """
            select rolname from pg_roles where rolsuper and rolcanlogin and rolname <> current_user
            order by oid limit 8
            """
        let names = try session.query(question, until: deadline).firstColumn
        let text = names.filter(Self.isPlain).map { $0 + "\n" }.joined()
        if text != (try? Files.readText(file)) { try Files.replace(file, text) }
    }

    private var candidates: [String] {
        let seen = (try? Files.readText(file))?.split(separator: "\n").map(String.init) ?? []
        var roles = seen
        // An adopted standby may have neither the agent's role nor the operator's yet.
        let isAdopted = [KeptSettings.fileName, SourceSettings.marker].map(instance.data).contains(
            where: Files.exists)
        let stored = isAdopted ? StoredSuperusers.names(in: instance) : []
        for role in [instance.operatorRole].compactMap(\.self) + stored
        where !roles.contains(role) && role != instance.adminRole { roles.append(role) }
        return roles.filter(Self.isPlain)
    }

    /// Whether both files take the name in quotes as that name, and not as a pattern.
    private static func isPlain(_ name: String) -> Bool {
        name.utf8.first != UInt8(ascii: "/") && !name.utf8.contains { $0 < 32 || "\"\\".utf8.contains($0) }
    }

    // MARK: logging in

    /// - Parameter refusal: what Postgres said to the agent's own role.
    /// - Throws: that refusal, because it is the one that the operator must see.
    func open(
        _ parameters: [String: String], after refusal: PostgresError, until deadline: Deadline
    ) throws(PostgresError) -> Connection {
        guard instance.operatorRole != nil, let postmaster = Postmaster.find(instance) else { throw refusal }
        var session: Connection?
        var isHopeless = false
        Self.files.withLock { refusedAt in
            let last = refusedAt[instance.dataDirectory]
            isHopeless = last.map { $0.elapsed < Self.retryAfter } ?? false
            if isHopeless { return }
            do {
                let roles = candidates
                defer { withdraw(postmaster) }
                try admit(roles, postmaster)
                session = try logIn(roles, parameters, until: deadline)
                isHopeless = session == nil
                refusedAt[instance.dataDirectory] = isHopeless ? BootClock.now() : nil
            } catch {
                Log.info(
                    "Postgres refused the agent's own role. The agent tried to log in as another superuser "
                        + "through a temporary pg_hba rule, but that failed too",
                    [("error", "\(error)")])
            }
        }
        if let session { return session }
        guard isHopeless else { throw refusal }
        let role = parameters["user"] ?? instance.adminRole
        let remedy =
            ". No other superuser can log in either. Run `alter role \"\(role)\" superuser login` on the "
            + "primary, in a session that is still open or in single-user mode (see \"If no superuser can "
            + "log in\" in the manual)"
        throw PostgresError(refusal.kind, refusal.doing, refusal.message + remedy)
    }

    /// - Returns: nil when Postgres refuses all of the roles.
    private func logIn(
        _ roles: [String], _ parameters: [String: String], until deadline: Deadline
    ) throws(PostgresError) -> Connection? {
        // The postmaster may accept a connection before it acts on the signal.
        for pause in [Duration.zero, .milliseconds(100)] where !roles.isEmpty {
            Deadline.pause(pause)
            for role in roles {
                let login = parameters.merging(["user": role]) { $1 }
                do { return try instance.openSession(with: login, until: deadline) } catch {
                    // A request for a password, which the older rules make, has no SQLSTATE.
                    guard error.state?.isLockout == true || error.kind == .unreachable else { throw error }
                }
            }
        }
        return nil
    }

    private func admit(_ roles: [String], _ postmaster: Postmaster) throws {
        if roles.isEmpty { return }
        // No map of the operator's has this name, so it maps no other system user.
        let map = "spare_" + SecureRandom.key().prefix(16)
        try put(roles.map { "\(map)  \"\(OwnUser.name)\"  \"\($0)\"" }, in: AccessRules.identFile(instance))
        try put(roles.map { "local  all  \"\($0)\"  peer map=\(map)" }, in: AccessRules.hbaFile(instance))
        try postmaster.signal(SIGHUP)
    }

    private func withdraw(_ postmaster: Postmaster) {
        do {
            let isChanged = try put([], in: AccessRules.hbaFile(instance))
            if try put([], in: AccessRules.identFile(instance)) || isChanged { try postmaster.signal(SIGHUP) }
        } catch {
            Log.warning(
                "the agent's temporary login rules can't be removed from pg_hba.conf and pg_ident.conf",
                [("error", "\(error)")])
        }
    }

    /// Makes these the file's first lines, in place of those of an earlier login.
    ///
    /// - Returns: whether the file changed.
    @discardableResult
    private func put(_ lines: [String], in path: String) throws(SystemError) -> Bool {
        let newline = UInt8(ascii: "\n")
        let old = try Files.readAll(path, limit: 16 << 20)
        let rest = old.split(separator: newline, omittingEmptySubsequences: false)
            .drop { $0.suffix(Self.mark.utf8.count).elementsEqual(Self.mark.utf8) }
        let new = Array(lines.map { $0 + Self.mark + "\n" }.joined().utf8) + rest.joined(separator: [newline])
        if new != old { try Files.replaceDurably(path, new) }
        return new != old
    }
}

extension SQLState {
    /// The role may not log in, or may not set the options of a superuser's session.
    var isLockout: Bool { isAuthorization || code == "42501" }
}
