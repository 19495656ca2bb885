/// A snapshot of all the state that another server needs in order to continue a client session: its settings,
/// role, prepared statements and `LISTEN` channels (docs/internals/sessions.md: The image).
struct SessionImage {
    typealias Values = [[UInt8]: [UInt8]]

    /// The epoch (the number of the period in office) of the primary from which this image was read.
    var epoch: UInt64
    /// The primary's WAL insert LSN at the time when the image was read.
    var position: UInt64 = 0
    /// The LSN at which the original server's last recovery ended, or nil if that server started without
    /// recovery.
    var recoveryEnd: UInt64?
    /// The built-in settings that the session has changed with `SET`, by name.
    var settings: Values = [:]
    /// The values that the restored session must show: those in `settings`, plus the built-in settings that
    /// came from the session's startup packet, role and database.
    var expected: Values = [:]
    /// The custom settings, which have a dot in their names. A nil value means that the setting is not
    /// defined in the session.
    var custom: [(name: [UInt8], value: [UInt8]?)] = []
    var role: [UInt8] = []
    var authorization: [UInt8] = []
    /// The session's prepared statements. The unnamed statement is included only if the proxy is certain of
    /// its text.
    var statements: [DormantStatement] = []
    var channels: [[UInt8]] = []

    /// The name of the setting by which a session opts out of being moved. Any value that is neither empty
    /// nor true opts out.
    static let optOut = "matriarch.keep_session"

    /// The query for the session's settings. Its operators are schema-qualified, because it runs under the
    /// session's own search path. Like the proxy's other queries, it calls the function behind a system view,
    /// which saves the server process from loading the view.
    static let settingsQuery = """
        select case when source operator(pg_catalog.=) 'session' then 'set'
                when pg_catalog.strpos(name, '.') operator(pg_catalog.>) 0 then 'defined' else 'given' end,
            name, setting
        from pg_catalog.pg_show_all_settings()
        where (pg_catalog.strpos(name, '.') operator(pg_catalog.>) 0 or source operator(pg_catalog.=)
                any ('{session,client,global,user,database,"database user"}'))
            and name operator(pg_catalog.<>)
                all ('{transaction_isolation,transaction_read_only,transaction_deferrable}')
        """
    static let customQuery = "select 'custom', $1, pg_catalog.current_setting($1, true)"
    static let recoveryQuery = """
        select 'recovery',
            pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_last_wal_replay_lsn(), '0/0')::pg_catalog.text, null
        """
    /// The query that finds an enabled login event trigger. Such a trigger would run again when the proxy
    /// logs in at the next server. No query can show all the state that the trigger leaves in the session,
    /// such as the value of `lastval()`, so no session is moved in a database that has one.
    static let loginTriggerQuery = """
        select 'obstacle', '\(SessionObstacle.login.rawValue)', null from pg_catalog.pg_event_trigger
        where evtevent operator(pg_catalog.=) 'login' and evtenabled operator(pg_catalog.<>) 'D'
        """

    static func recoveryEnd(in dialogue: InternalQuery) -> UInt64? {
        dialogue.rows("recovery").first.flatMap { UInt64(String(decoding: $0.name, as: UTF8.self)) }
    }

    /// Returns the built-in settings among the result rows of the given `kinds`. A loaded library's settings
    /// are left out and treated as custom settings, because the next server loads the library only later.
    static func values(_ kinds: [String], in dialogue: InternalQuery) -> Values {
        let rows = kinds.flatMap(dialogue.rows).filter { !$0.name.contains(UInt8(ascii: ".")) }
        return Values(rows.map { ($0.name, $0.value ?? []) }) { first, _ in first }
    }

    // MARK: Restoring

    func restoration(for user: [UInt8]) -> InternalQuery {
        var dialogue = InternalQuery()
        dialogue.transaction(failingAs: .setting) {
            // Check again for a login trigger, because one may have been created after the image was read.
            $0.run(Self.loginTriggerQuery)
            restoreSettings(in: &$0, for: user)
        }
        if !statements.isEmpty || !channels.isEmpty {
            dialogue.transaction(failingAs: .statement) { restoreStatements(in: &$0) }
        }
        return dialogue
    }

    private func restoreSettings(in dialogue: inout InternalQuery, for user: [UInt8]) {
        let set = "select pg_catalog.set_config($1, $2, false)"
        let (encoding, roleName) = ([UInt8]("client_encoding"), [UInt8]("role"))
        // Set `client_encoding` first, because all other names and values in the image are in that encoding.
        if let value = settings[encoding] { dialogue.run(set, encoding, value) }
        dialogue.run(set, roleName, [UInt8]("none"))
        for (name, value) in settings where name != encoding { dialogue.run(set, name, value) }
        // Set a custom setting only if its value differs. A value that the login has already supplied then
        // remains the session's default.
        let change =
            set + " where coalesce(pg_catalog.textne(pg_catalog.current_setting($1, true), $2), true)"
        for case (let name, let value?) in custom { dialogue.run(change, name, value) }
        for (name, _) in custom { dialogue.run(Self.customQuery, name) }
        dialogue.run(Self.settingsQuery)
        dialogue.run(Self.recoveryQuery)
        if authorization != user { dialogue.run(set, [UInt8]("session_authorization"), authorization) }
        dialogue.run(set, roleName, role)
    }

    private func restoreStatements(in dialogue: inout InternalQuery) {
        for statement in statements {
            if statement.isSimple, let text = statement.text {
                dialogue.send(statement.parse(text, as: statement.name))
            } else if !statement.name.isEmpty {
                dialogue.send(statement.parse(DormantStatement.standIn, as: statement.name))
            }
        }
        let quote = UInt8(ascii: "\"")
        for channel in channels {
            dialogue.run([UInt8]("listen \"") + channel.flatMap { $0 == quote ? [$0, $0] : [$0] } + [quote])
        }
    }

    /// Checks the server's answers to the queries from `restoration(for:)`, and throws unless the session was
    /// restored exactly. `epoch` identifies the primary that answered.
    func verify(_ dialogue: InternalQuery, at epoch: UInt64) throws(SessionObstacle) {
        guard dialogue.rows("obstacle").isEmpty else { throw .login }
        if let obstacle = dialogue.obstacle { throw obstacle }
        // If the session returns to the same primary, that primary may have crashed in the meantime and lost
        // commits that it had not flushed.
        if epoch == self.epoch, let end = Self.recoveryEnd(in: dialogue), end != recoveryEnd, end < position {
            throw .history
        }
        guard Self.values(["set", "given"], in: dialogue) == expected,
            dialogue.rows("custom").elementsEqual(custom, by: ==)
        else { throw .setting }
    }
}
