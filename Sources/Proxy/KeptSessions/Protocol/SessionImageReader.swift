internal import Platform

/// Reads a `SessionImage`, the state needed to move a session to another server, from an idle session. The
/// reading takes a few round trips, each of which is one `InternalQuery`. It changes nothing in the session,
/// and locks none of the database's tables.
struct SessionImageReader {
    /// The round trip that is in progress, named after what its queries fetch.
    private enum ImageQueryStep { case lists, sources, uses, details, hiddenSettings }

    var dialogue = InternalQuery()
    /// The analysis of the database's stored code, if this reading had to fetch that code, and otherwise nil.
    /// The caller caches the analysis for other sessions.
    var newCatalog: StoredCodeAnalysis?
    private var catalog: StoredCodeAnalysis?
    /// The results of the first round trip, which lists the session's settings, statements and channels.
    private var listed = InternalQuery()
    private var round = ImageQueryStep.lists
    private var image: SessionImage
    private let user: [UInt8]
    private var names: Set<[UInt8]> = []
    private let transcript: SessionProtocolState

    private static let timeout = "set local statement_timeout = '2s'"
    private static let lists = """
        select 'identity', current_setting('role'), current_setting('session_authorization')
        union all select 'position', (pg_current_wal_insert_lsn() - '0/0')::text, null
        union all \(SessionImage.recoveryQuery)
        union all select case when from_sql then 'prepare' else 'parse' end, name,
            concat(parameter_types::oid[], statement)
        from pg_prepared_statement() where name <> '\(InternalQuery.statementName)'
        union all \(CodeQueries.version)
        union all select 'channel', pg_listening_channels(), null
        union all select 'schema', pg_my_temp_schema()::text, null
        union all \(SessionImage.loginTriggerQuery)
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

    init(_ transcript: SessionProtocolState, user: [UInt8], epoch: UInt64, catalog: StoredCodeAnalysis?) {
        (self.user, self.catalog, image) = (user, catalog, SessionImage(epoch: epoch))
        self.transcript = transcript
        dialogue.transaction(failingAs: .unreadable) {
            // Read the settings first, because the following statements override some of them.
            $0.run(SessionImage.settingsQuery)
            $0.run(Self.timeout)
            $0.run("set local search_path = pg_catalog, pg_temp")
            $0.run(Self.lists)
        }
    }

    /// Processes the server's answers in `dialogue`, and prepares the next round trip if one is needed.
    ///
    /// - Returns: The complete image, or nil if `dialogue` now contains further queries for the caller to
    ///   send.
    mutating func advance() throws(SessionObstacle) -> SessionImage? {
        let answered = exchange(&dialogue, with: InternalQuery())
        if !answered.rows("temporary").isEmpty { throw .temporaryObjects }
        if let obstacle = answered.obstacle { throw obstacle }
        switch round {
        case .lists:
            try handleLists(answered)
            if catalog?.version == version {
                try askForDetails()
            } else {
                askForCode(.sources, CodeQueries.askForSources)
            }
        case .sources:
            catalog = StoredCodeAnalysis(answered, version: version)
            if catalog?.hasHazards == true {
                askForCode(.uses, CodeQueries.askForUses)
            } else {
                try askForDetails()
            }
        case .uses:
            catalog?.spread(answered)
            try askForDetails()
        case .details:
            try handleDetails(answered)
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
            dialogue.run(ProxySessionCommand.listenerMark)
            dialogue.sync(failingAs: .unreadable)
        }
        return nil
    }

    private mutating func handleLists(_ answered: InternalQuery) throws(SessionObstacle) {
        let text = { (bytes: [UInt8]) in String(decoding: bytes, as: UTF8.self) }
        listed = answered
        if let row = answered.rows("obstacle").first { throw .init(rawValue: text(row.name)) ?? .unreadable }
        guard let identity = answered.rows("identity").first,
            let position = answered.rows("position").first.flatMap({ UInt64(text($0.name)) })
        else { throw .unreadable }
        (image.role, image.authorization, image.position) = (identity.name, identity.value ?? [], position)
        image.settings = SessionImage.values(["set"], in: answered)
        image.expected = SessionImage.values(["set", "given"], in: answered)
        image.channels = answered.rows("channel").map(\.name)
        image.recoveryEnd = SessionImage.recoveryEnd(in: answered)
        try handleStatements(answered)
    }

    private mutating func handleStatements(_ answered: InternalQuery) throws(SessionObstacle) {
        for kind in ["prepare", "parse"] {
            for case (let name, let value?) in answered.rows(kind) {
                let list = value.prefix { $0 != UInt8(ascii: "}") }
                let types = list.dropFirst().split(separator: UInt8(ascii: ","))
                    .map { UInt32(String(decoding: $0, as: UTF8.self)) ?? 0 }
                image.statements.append(
                    DormantStatement(
                        name, text: Array(value.dropFirst(list.count + 1)),
                        types: UInt16(clamping: types.count).bigEndianBytes + types.flatMap(\.bigEndianBytes),
                        isFromSQL: kind == "prepare", in: transcript))
            }
        }
        if let unnamed = transcript.prepared.dormant[.unnamed] {
            image.statements.append(unnamed)
        } else if case .known(let parse) = transcript.unnamed {
            let text = parse.dropFirst().prefix { $0 != 0 }
            image.statements.append(
                DormantStatement(
                    [], text: Array(text), types: Array(parse.dropFirst(text.count + 2)), isFromSQL: false,
                    in: transcript))
        }
        // The proxy's keys ignore case, so it cannot restore two statements whose names differ only in case.
        guard Set(image.statements.map(\.key)).count == image.statements.count else { throw .statement }
    }

    private var version: [UInt8] { listed.rows("version").first?.name ?? [] }

    private mutating func askForCode(_ next: ImageQueryStep, _ ask: (inout InternalQuery) -> Void) {
        round = next
        dialogue.transaction(failingAs: .unreadable) {
            // Allow more time, because reading a large catalog takes longer than reading a session's own
            // state.
            $0.run("set local statement_timeout = '6s'")
            // The result is cached for other sessions, so this session's settings must not influence it.
            for setting in [
                "search_path = pg_catalog, pg_temp", "client_encoding = sql_ascii",
                "standard_conforming_strings = on",
                "jit = off", "enable_nestloop = \(next == .sources)",
            ] { $0.run("set local " + setting) }
            ask(&$0)
        }
    }

    private mutating func chooseNames() throws(SessionObstacle) {
        guard let catalog else { throw .unreadable }
        if round != .lists { newCatalog = catalog }
        if let obstacle = catalog.obstacle(for: transcript.scanner.words, with: transcript.settings.hazards) {
            throw obstacle
        }
        // The setting names from the stored code are in the server's encoding, so they must be plain ASCII if
        // the client uses another encoding.
        guard
            transcript.parameter("client_encoding") == transcript.parameter("server_encoding")
                || catalog.settings.names.joined().allSatisfy({ $0 < 128 })
        else { throw .unreadable }
        names = transcript.settings.names.union(catalog.settings.names)
        names.subtract(listed.rows("defined").map(\.name) + [[UInt8]("matriarch.read_only_reason")])
        names.formUnion(listed.rows("set").map(\.name).filter { $0.contains(UInt8(ascii: ".")) })
        names.insert([UInt8](SessionImage.optOut))
    }

    private mutating func askForDetails() throws(SessionObstacle) {
        try chooseNames()
        round = .details
        for name in names {
            dialogue.run(SessionImage.customQuery, name)
            dialogue.sync(failingAs: nil)
        }
        if listed.rows("schema").first?.name != [UInt8]("0") {
            dialogue.transaction(failingAs: .unreadable) { $0.run(Self.temporaryObjects) }
        }
    }

    private mutating func handleDetails(_ answered: InternalQuery) throws(SessionObstacle) {
        image.custom = answered.rows("custom")
        // The only acceptable error is 42501 (insufficient privilege). A setting that the role may not read
        // belongs to a loaded library, and the `hiddenSettings` round trip finds it.
        let hidden = answered.failures.prefix(names.count - image.custom.count)
        guard hidden.allSatisfy({ $0.state == "42501" }) else { throw .unreadable }
        let wish = image.custom.first { $0.name == [UInt8](SessionImage.optOut) }?.value ?? []
        // An empty value does not opt out, because `RESET` leaves a custom setting empty.
        guard wish.isEmpty || SQLValue.isTrue(wish) else { throw .optedOut }
    }

    /// Prepares a round trip that reads the settings again as the login role. This is needed if the session
    /// has switched roles, because `pg_settings` may hide some settings from the current role.
    private mutating func askForHiddenSettings() {
        round = .hiddenSettings
        dialogue.transaction(failingAs: .unreadable) {
            $0.run("set local session authorization default")
            $0.run("set local role none")
            $0.run(SessionImage.settingsQuery)
        }
    }
}
