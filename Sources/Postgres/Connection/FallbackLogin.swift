internal import Glibc
internal import Platform
internal import Synchronization

/// Lets the agent log in as another superuser while its own role is locked out (docs/internals/postgres.md:
/// Roles).
///
/// For the duration of one login, the agent puts temporary lines at the top of `pg_hba.conf` and
/// `pg_ident.conf`. These lines let its system user connect as another superuser with peer authentication. If
/// the agent dies before it has removed the lines, both files are rewritten when Postgres is next configured
/// or started.
struct FallbackLogin {
    let instance: PostgresInstance

    private static let mark = "  # for one login of matriarchd"
    /// The minimum time before the next attempt, after Postgres has refused all superusers. Attempts are
    /// limited because each one reloads the configuration twice.
    private static let retryAfter = Duration.seconds(5)
    /// The lock that serializes writes to `pg_hba.conf` and `pg_ident.conf`. Its value is the time at which
    /// Postgres last refused all superusers, keyed by data directory.
    private static let files = Mutex<[String: Instant]>([:])

    /// Runs `write`, which changes `pg_hba.conf` or `pg_ident.conf`, while no fallback login is in progress.
    /// Such a login rewrites both files, and could otherwise overwrite the change with older contents.
    static func withAccessFilesLocked(during write: () throws -> Bool) throws -> Bool {
        try files.withLock { _ in try write() }
    }

    // MARK: Finding other superusers

    /// The file that caches the names of the other superusers. The names can't be queried when they are
    /// needed, because the agent then has no session.
    private var file: String { instance.runtimeDirectory + "/superusers" }

    /// Queries the names of up to eight other superusers that may log in, and caches them in `file`. Only one
    /// thread may call this method.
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
        // A standby whose data was adopted from outside this cluster may not have the agent's role or the
        // operator's role yet. Its superusers are then read from its data files.
        let isAdopted = [PreservedAdoptedSettings.fileName, SourceSettings.marker].map(instance.data)
            .contains(
                where: Files.exists)
        let stored = isAdopted ? AuthidFileReader.names(in: instance) : []
        for role in [instance.operatorRole].compactMap(\.self) + stored
        where !roles.contains(role) && role != instance.adminRole { roles.append(role) }
        return roles.filter(Self.isPlain)
    }

    /// Whether `name` can be written in double quotes in `pg_hba.conf` and `pg_ident.conf` as a literal role
    /// name. A leading slash would make it a regular expression. Quotes, backslashes and control characters
    /// could break the line.
    private static func isPlain(_ name: String) -> Bool {
        name.utf8.first != UInt8(ascii: "/") && !name.utf8.contains { $0 < 32 || "\"\\".utf8.contains($0) }
    }

    // MARK: Logging in

    /// Opens a session as the first other superuser that Postgres accepts.
    ///
    /// - Parameter refusal: The error with which Postgres refused the agent's own role.
    /// - Throws: `refusal` if no session can be opened, because that is the error that the operator must fix.
    ///   If no other superuser can log in either, instructions are appended to its message.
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

    /// Tries to log in as each of `roles`. Returns the first session, or nil if Postgres refuses all of the
    /// roles.
    private func logIn(
        _ roles: [String], _ parameters: [String: String], until deadline: Deadline
    ) throws(PostgresError) -> Connection? {
        // The roles are tried twice, because the postmaster may accept a connection before it has handled the
        // signal to reload the rules.
        for pause in [Duration.zero, .milliseconds(100)] where !roles.isEmpty {
            Deadline.pause(pause)
            for role in roles {
                let login = parameters.merging(["user": role]) { $1 }
                do { return try instance.openSession(with: login, until: deadline) } catch {
                    // Until the reload, the old rules may ask for a password. That failure has no SQLSTATE,
                    // so it appears as `.unreachable`.
                    guard error.state?.isLockout == true || error.kind == .unreachable else { throw error }
                }
            }
        }
        return nil
    }

    private func admit(_ roles: [String], _ postmaster: Postmaster) throws {
        if roles.isEmpty { return }
        // The random name can't collide with one of the operator's user name maps, so the map admits no
        // system user other than the agent's.
        let map = "spare_" + SecureRandom.key().prefix(16)
        try put(
            roles.map { "\(map)  \"\(CurrentUser.name)\"  \"\($0)\"" },
            in: AccessFileGenerator.identFile(instance))
        try put(
            roles.map { "local  all  \"\($0)\"  peer map=\(map)" }, in: AccessFileGenerator.hbaFile(instance))
        try postmaster.signal(SIGHUP)
    }

    private func withdraw(_ postmaster: Postmaster) {
        do {
            let isChanged = try put([], in: AccessFileGenerator.hbaFile(instance))
            if try put([], in: AccessFileGenerator.identFile(instance)) || isChanged {
                try postmaster.signal(SIGHUP)
            }
        } catch {
            Log.warning(
                "the agent's temporary login rules can't be removed from pg_hba.conf and pg_ident.conf",
                [("error", "\(error)")])
        }
    }

    /// Writes `lines` at the top of the file at `path`, and removes the temporary lines of any earlier login.
    ///
    /// - Returns: Whether the file changed.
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
    /// Whether the error means that the role may not log in, or lacks the superuser rights that the agent's
    /// session options need.
    var isLockout: Bool { isAuthorization || code == "42501" }
}
