/// All that another server needs to continue a session (docs/internals/sessions.md: The image).
struct SessionImage {
    typealias Values = [[UInt8]: [UInt8]]

    /// The primary that it was read from, and the end of its WAL by then.
    var epoch: UInt64
    var position: UInt64 = 0
    /// Where that server's recovery had ended; nil if it had started without one.
    var recoveryEnd: UInt64?
    /// What SET has changed.
    var settings: Values = [:]
    /// Those, and what the session got from its login, its role and its database.
    var expected: Values = [:]
    /// A nil value is that of a setting that the session does not have.
    var custom: [(name: [UInt8], value: [UInt8]?)] = []
    var role: [UInt8] = []
    var authorization: [UInt8] = []
    /// The unnamed one is among them, if it is certain.
    var statements: [DormantStatement] = []
    var channels: [[UInt8]] = []

    /// A session opts out by setting this to anything but true.
    static let optOut = "matriarch.keep_session"

    /// Operators are qualified, since the session's search path is in force. Here and elsewhere a view's
    /// function spares a server process the loading of the view.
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
    /// A login trigger runs again at the proxy's login. No query shows all that it leaves in the session,
    /// such as the value of `lastval()`, so no session moves in a database that has one.
    static let loginTriggerQuery = """
        select 'obstacle', '\(SessionObstacle.login.rawValue)', null from pg_catalog.pg_event_trigger
        where evtevent operator(pg_catalog.=) 'login' and evtenabled operator(pg_catalog.<>) 'D'
        """

    static func recoveryEnd(in dialogue: Dialogue) -> UInt64? {
        dialogue.rows("recovery").first.flatMap { UInt64(String(decoding: $0.name, as: UTF8.self)) }
    }

    /// The built-in settings among rows of these kinds. A library's settings count as custom ones, since the
    /// next server loads it later.
    static func values(_ kinds: [String], in dialogue: Dialogue) -> Values {
        let rows = kinds.flatMap(dialogue.rows).filter { !$0.name.contains(UInt8(ascii: ".")) }
        return Values(rows.map { ($0.name, $0.value ?? []) }) { first, _ in first }
    }

    // MARK: Restoring

    func restoration(for user: [UInt8]) -> Dialogue {
        var dialogue = Dialogue()
        dialogue.transaction(failingAs: .setting) {
            // The trigger may be newer than the image.
            $0.run(Self.loginTriggerQuery)
            restoreSettings(in: &$0, for: user)
        }
        if !statements.isEmpty || !channels.isEmpty {
            dialogue.transaction(failingAs: .statement) { restoreStatements(in: &$0) }
        }
        return dialogue
    }

    private func restoreSettings(in dialogue: inout Dialogue, for user: [UInt8]) {
        let set = "select pg_catalog.set_config($1, $2, false)"
        let (encoding, roleName) = ([UInt8]("client_encoding"), [UInt8]("role"))
        // All other texts are in this encoding.
        if let value = settings[encoding] { dialogue.run(set, encoding, value) }
        dialogue.run(set, roleName, [UInt8]("none"))
        for (name, value) in settings where name != encoding { dialogue.run(set, name, value) }
        // A value that the login has brought stays a default.
        let change =
            set + " where coalesce(pg_catalog.textne(pg_catalog.current_setting($1, true), $2), true)"
        for case (let name, let value?) in custom { dialogue.run(change, name, value) }
        for (name, _) in custom { dialogue.run(Self.customQuery, name) }
        dialogue.run(Self.settingsQuery)
        dialogue.run(Self.recoveryQuery)
        if authorization != user { dialogue.run(set, [UInt8]("session_authorization"), authorization) }
        dialogue.run(set, roleName, role)
    }

    private func restoreStatements(in dialogue: inout Dialogue) {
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

    /// Checks the answered restoration on the primary of that epoch.
    func verify(_ dialogue: Dialogue, at epoch: UInt64) throws(SessionObstacle) {
        guard dialogue.rows("obstacle").isEmpty else { throw .login }
        if let obstacle = dialogue.obstacle { throw obstacle }
        // The same primary may have crashed since, and lost commits that it had not flushed.
        if epoch == self.epoch, let end = Self.recoveryEnd(in: dialogue), end != recoveryEnd, end < position {
            throw .history
        }
        guard Self.values(["set", "given"], in: dialogue) == expected,
            dialogue.rows("custom").elementsEqual(custom, by: ==)
        else { throw .setting }
    }
}
