/// All that another server needs to continue a session (docs/internals/sessions.md: The image).
struct SessionImage {
    typealias Values = [[UInt8]: [UInt8]]

    struct Statement {
        let name: [UInt8]
        let text: [UInt8]
        /// It was made by PREPARE, and the text is the whole query string.
        let isFromSQL: Bool
        var shape = StatementShape(parameters: [])
    }

    /// The primary that it was read from, and the end of its WAL by then.
    var epoch: UInt64
    var position: UInt64 = 0
    /// What SET has changed.
    var settings: Values = [:]
    /// Those, and what the session got from its login, its role and its database.
    var expected: Values = [:]
    /// A nil value is that of a setting that the session does not have.
    var custom: [(name: [UInt8], value: [UInt8]?)] = []
    var role: [UInt8] = []
    var authorization: [UInt8] = []
    var statements: [Statement] = []
    var unnamed: (parse: [UInt8], shape: StatementShape)?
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

    /// The built-in settings among rows of these kinds. A library's settings count as custom ones, since the
    /// next server loads it later.
    static func values(_ kinds: [String], in dialogue: Dialogue) -> Values {
        let rows = kinds.flatMap(dialogue.rows).filter { !$0.name.contains(UInt8(ascii: ".")) }
        return Values(rows.map { ($0.name, $0.value ?? []) }) { first, _ in first }
    }

    // MARK: Restoring

    func restoration(for user: [UInt8]) -> Dialogue {
        var dialogue = Dialogue()
        dialogue.transaction(failingAs: .setting) { restoreSettings(in: &$0, for: user) }
        if !statements.isEmpty || !channels.isEmpty {
            dialogue.transaction(failingAs: .statement) { restoreStatements(in: &$0) }
        }
        if let unnamed {
            dialogue.send(Frame("P", unnamed.parse))
            dialogue.describe([])
            dialogue.sync(failingAs: nil)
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
        if authorization != user { dialogue.run(set, [UInt8]("session_authorization"), authorization) }
        dialogue.run(set, roleName, role)
    }

    private func restoreStatements(in dialogue: inout Dialogue) {
        for statement in statements {
            // Parse refuses a query string with other statements beside the PREPARE.
            if statement.isFromSQL {
                dialogue.run(statement.text)
            } else {
                dialogue.send(
                    Frame("P", statement.name + [0] + statement.text + [0] + statement.shape.parameters))
            }
            dialogue.describe(statement.name)
        }
        let quote = UInt8(ascii: "\"")
        for channel in channels {
            dialogue.run([UInt8]("listen \"") + channel.flatMap { $0 == quote ? [$0, $0] : [$0] } + [quote])
        }
    }

    /// Checks the answered restoration.
    ///
    /// - Returns: whether the unnamed statement is there as it was.
    func verify(_ dialogue: Dialogue) throws(SessionObstacle) -> Bool {
        if let obstacle = dialogue.obstacle { throw obstacle }
        guard Self.values(["set", "given"], in: dialogue) == expected,
            dialogue.rows("custom").elementsEqual(custom, by: ==)
        else { throw .setting }
        guard dialogue.descriptions.starts(with: statements.map(\.shape)) else { throw .statement }
        return unnamed != nil && dialogue.descriptions.dropFirst(statements.count).first == unnamed?.shape
    }
}
