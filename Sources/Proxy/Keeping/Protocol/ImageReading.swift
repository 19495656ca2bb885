/// The names of custom settings in a database's functions and policies.
struct CatalogNames {
    var settings = SettingNames()
    /// There is a policy, and something reads a setting whose name it computes.
    var hidesNames = false

    /// Views count only beside policies, which may read a setting through one. The numbers are the OIDs of
    /// `current_setting`.
    fileprivate static let query = """
        with source (text) as materialized (
            select case when prosqlbody is null then prosrc else pg_get_function_sqlbody(oid) end
            from pg_proc where oid >= 16384
            union all select concat(pg_get_expr(polqual, polrelid), ' ', pg_get_expr(polwithcheck, polrelid))
            from pg_policy
            union all select pg_get_ruledef(oid) from pg_rewrite
            where exists (select from pg_policy) and oid >= 16384
                and ev_action::text ~ ':funcid (2077|3294) ')
        select distinct 'name', rtrim(translate(found[1], '"', ''), '$'), null
        from source, regexp_matches(text, $1, 'gi') found
        union all select 'computed', null, null
        where exists (select from pg_policy) and exists (select from source where text ~* $2)
        """
    fileprivate static let name =
        #"(?:current_setting|set_config|\mshow|\mset(?:\s+session)?)[\s('"$]+(?:e')?([\w"$]+\.[\w."$]+)"#
    fileprivate static let computedName = #"current_setting"?\s*\((?!\s*'+[^']+'+\s*(?:::\s*text\s*)?[,)])"#
}

/// Reads a `SessionImage` from an idle session in up to three dialogues, and changes nothing in it.
struct ImageReading {
    private enum Round { case lists, details, hiddenSettings }

    var dialogue = Dialogue()
    /// Set once the database's names are known.
    private(set) var catalog: CatalogNames?
    private var round = Round.lists
    private var image: SessionImage
    private let user: [UInt8]
    private var names: Set<[UInt8]>
    private let unnamed: Transcript.Unnamed

    private static let timeout = "set local statement_timeout = '2s'"
    private static let lists = """
        select 'identity', current_setting('role'), current_setting('session_authorization')
        union all select 'position', (pg_current_wal_insert_lsn() - '0/0')::text, null
        union all select case when from_sql then 'prepare' else 'parse' end, name, statement
        from pg_prepared_statement() where name <> '\(Dialogue.statementName)'
        union all select 'channel', pg_listening_channels(), null
        union all select 'schema', pg_my_temp_schema()::text, null
        union all select 'obstacle', '\(SessionObstacle.temporaryObjects.rawValue)', null
        from pg_get_replication_slots() where active_pid = pg_backend_pid()
        union all select 'obstacle', '\(SessionObstacle.heldCursor.rawValue)', null from pg_cursor()
        where is_holdable
        union all select 'obstacle', '\(SessionObstacle.advisoryLock.rawValue)', null
        from pg_lock_status() where locktype = 'advisory' and pid = pg_backend_pid()
        """
    private static let temporaryObjects = """
        select 'temporary', null, null from pg_catalog.pg_depend
        where refclassid operator(pg_catalog.=) 'pg_catalog.pg_namespace'::pg_catalog.regclass
            and refobjid operator(pg_catalog.=) pg_catalog.pg_my_temp_schema()
        limit 1
        """

    init(_ transcript: Transcript, user: [UInt8], epoch: UInt64, catalog: CatalogNames?) {
        (self.user, self.catalog, image) = (user, catalog, SessionImage(epoch: epoch))
        (names, unnamed) = (transcript.settings.names, transcript.unnamed)
        dialogue.transaction(failingAs: .unreadable) {
            // The settings come first, since the rest overrides some.
            $0.run(SessionImage.settingsQuery)
            $0.run(Self.timeout)
            $0.run("set local search_path = pg_catalog, pg_temp")
            $0.run(Self.lists)
            guard catalog == nil else { return }
            $0.run(CatalogNames.query, [UInt8](CatalogNames.name), [UInt8](CatalogNames.computedName))
        }
    }

    /// Takes the answered dialogue.
    ///
    /// - Returns: nil when `dialogue` is another one to hold.
    mutating func advance() throws(SessionObstacle) -> SessionImage? {
        let answered = exchange(&dialogue, with: Dialogue())
        if !answered.rows("temporary").isEmpty { throw .temporaryObjects }
        if let obstacle = answered.obstacle { throw obstacle }
        switch round {
        case .lists:
            try takeLists(answered)
            askForDetails()
            if answered.rows("schema").first?.name != [UInt8]("0") {
                dialogue.transaction(failingAs: .unreadable) { $0.run(Self.temporaryObjects) }
            }
        case .details:
            try takeDetails(answered)
            if image.role == [UInt8]("none"), image.authorization == user { return image }
            askForHiddenSettings()
        case .hiddenSettings:
            image.expected = SessionImage.values(["set", "given"], in: answered)
            image.settings.merge(SessionImage.values(["set"], in: answered)) { first, _ in first }
            let known = Set(image.custom.map(\.name))
            image.custom += answered.rows("set").filter {
                $0.name.contains(UInt8(ascii: ".")) && !known.contains($0.name)
            }
            return image
        }
        if !image.channels.isEmpty {
            dialogue.run(SessionOrder.listenerMark)
            dialogue.sync(failingAs: .unreadable)
        }
        return nil
    }

    private mutating func takeLists(_ answered: Dialogue) throws(SessionObstacle) {
        let text = { (bytes: [UInt8]) in String(decoding: bytes, as: UTF8.self) }
        var found = catalog ?? CatalogNames(hidesNames: !answered.rows("computed").isEmpty)
        for row in answered.rows("name") { found.settings.add(row.name) }
        catalog = found
        if let row = answered.rows("obstacle").first { throw .init(rawValue: text(row.name)) ?? .unreadable }
        if found.hidesNames { throw .computedSetting }
        if found.settings.isIncomplete { throw .tooLarge }
        guard let identity = answered.rows("identity").first,
            let position = answered.rows("position").first.flatMap({ UInt64(text($0.name)) })
        else { throw .unreadable }
        (image.role, image.authorization, image.position) = (identity.name, identity.value ?? [], position)
        image.settings = SessionImage.values(["set"], in: answered)
        image.expected = SessionImage.values(["set", "given"], in: answered)
        image.channels = answered.rows("channel").map(\.name)
        image.statements = ["prepare", "parse"].flatMap { kind in
            answered.rows(kind).map {
                .init(name: $0.name, text: $0.value ?? [], isFromSQL: kind == "prepare")
            }
        }
        names.formUnion(found.settings.names)
        names.subtract(answered.rows("defined").map(\.name) + [[UInt8]("matriarch.read_only_reason")])
        names.formUnion(answered.rows("set").map(\.name).filter { $0.contains(UInt8(ascii: ".")) })
        names.insert([UInt8](SessionImage.optOut))
    }

    private mutating func askForDetails() {
        round = .details
        for name in names {
            dialogue.run(SessionImage.customQuery, name)
            dialogue.sync(failingAs: nil)
        }
        if !image.statements.isEmpty {
            dialogue.transaction(failingAs: .statement) { [statements = image.statements] dialogue in
                dialogue.run(Self.timeout)
                for statement in statements { dialogue.describe(statement.name) }
            }
        }
        guard case .known = unnamed else { return }
        dialogue.run("begin isolation level read committed, read only")
        dialogue.run(Self.timeout)
        dialogue.describe([])
        dialogue.run("select 'unnamed', null, null")
        dialogue.sync(failingAs: nil)
        dialogue.run("commit")
        dialogue.sync(failingAs: .unreadable)
    }

    private mutating func takeDetails(_ answered: Dialogue) throws(SessionObstacle) {
        image.custom = answered.rows("custom")
        // A setting that the role may not even read is a library's, and `hiddenSettings` finds it.
        let hidden = answered.failures.prefix(names.count - image.custom.count)
        guard hidden.allSatisfy({ $0.state == "42501" }),
            answered.descriptions.count >= image.statements.count
        else { throw .unreadable }
        let wish = image.custom.first { $0.name == [UInt8](SessionImage.optOut) }?.value ?? []
        if ["off", "false", "no", "0"].contains(String(decoding: wish, as: UTF8.self).lowercased()) {
            throw .optedOut
        }
        for index in image.statements.indices { image.statements[index].shape = answered.descriptions[index] }
        if case .known(let parse) = unnamed, !answered.rows("unnamed").isEmpty {
            image.unnamed = answered.descriptions.last.map { (parse, $0) }
        }
    }

    /// `pg_settings` hides some settings from a role that the session has changed to.
    private mutating func askForHiddenSettings() {
        round = .hiddenSettings
        dialogue.transaction(failingAs: .unreadable) {
            $0.run("set local session authorization default")
            $0.run("set local role none")
            $0.run(SessionImage.settingsQuery)
        }
    }
}
