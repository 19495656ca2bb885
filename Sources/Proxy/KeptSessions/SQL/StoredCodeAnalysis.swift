/// An analysis of the state that a database's stored code (functions, views, policies and so on) may leave in
/// a session (docs/internals/sessions.md: Custom settings).
///
/// The analysis finds the names of custom settings, and *hazards*: signs of state that the proxy could not
/// restore on another server. Objects are identified by name only, regardless of their schema.
struct StoredCodeAnalysis {
    /// A fingerprint of the database's user-defined functions, which changes when one of them is created,
    /// altered or dropped.
    let version: [UInt8]
    private(set) var settings = SettingNames()
    /// Whether the database has a row security policy, and also code that reads a setting whose name is
    /// computed at run time. The proxy then cannot know all the settings that matter.
    private let hidesNames: Bool
    /// The hazards of each object that has any, either in its own code or through the objects that it uses.
    private var hazards: [SQLWord: SessionStateHazards] = [:]
    private var relations: Set<SQLWord> = []
    /// For each word, the objects whose code contains that word. The dictionary is emptied once `spread` no
    /// longer needs it.
    private var users: [SQLWord: [SQLWord]] = [:]

    /// A pseudo-object that every session is assumed to use. Code that runs without being named in SQL, such
    /// as the function of a cast, is attributed to it.
    private static let everybody: SQLWord = "*"

    /// Analyses the results of the query that `CodeQueries.askForSources` added to `answered`.
    init(_ answered: InternalQuery, version: [UInt8]) {
        let calls = ["function call", "relation call"].flatMap(answered.rows).map {
            (name: $0.name, call: NodeTree.call(in: $0.value ?? []))
        }
        self.version = version
        hidesNames =
            !answered.rows("computed").isEmpty
            || !answered.rows("policy").isEmpty && calls.contains(where: \.call.readsComputedName)
        relations = Set(answered.rows("relation call").map { SQLWord($0.name) })
        for (name, code) in answered.rows("function") + calls.map({ ($0.name, $0.call.sql) }) {
            var reader = SQLCodeAnalyzer(settings)
            reader.read(code: code ?? [])
            let owner = SQLWord(name)
            for word in reader.words { users[word, default: []].append(owner) }
            settings = reader.settings
            if !settings.hazards.isEmpty { hazards[owner, default: []].formUnion(settings.hazards) }
            settings.hazards = []
        }
        for row in answered.rows("name") { settings.add(row.name, mayLast: true) }
        for row in answered.rows("setter") { hazards[SQLWord(row.name), default: []].insert(.computedName) }
        for row in answered.rows("stateful") { hazards[SQLWord(row.name), default: []].insert(.hiddenState) }
        if !hasHazards { users = [:] }
    }

    var hasHazards: Bool { hazards.values.contains { $0.obstacle != nil } }

    /// Propagates the hazards of each object to all objects that use it, directly or indirectly. `answered`
    /// contains the results of the query from `CodeQueries.askForUses`.
    mutating func spread(_ answered: InternalQuery) {
        relations.formUnion(answered.rows("relation").map { SQLWord($0.name) })
        for (user, used) in ["function", "relation"].flatMap(answered.rows) {
            users[SQLWord(used ?? []), default: []].append(SQLWord(user))
        }
        var changed = Array(hazards.keys)
        while let used = changed.popLast(), let found = hazards[used] {
            for user in users[used] ?? [] where !hazards[user, default: []].isSuperset(of: found) {
                hazards[user, default: []].formUnion(found)
                changed.append(user)
            }
        }
        users = [:]
    }

    /// Returns the reason why a session cannot be moved to another server, or nil if there is none. `words`
    /// contains the words in the SQL that the session has sent, and `own` contains the hazards that were
    /// found in that SQL.
    func obstacle(for words: WordFilter, with own: SessionStateHazards) -> SessionObstacle? {
        var all = own.union(hidesNames ? .computedName : [])
        for (word, found) in hazards
        where word == Self.everybody || own.contains(.anyFunction) || words.mayContain(word) {
            all.formUnion(found)
        }
        if all.contains(.anyRelation) {
            for (word, found) in hazards where relations.contains(word) { all.formUnion(found) }
        }
        return all.obstacle ?? (settings.isIncomplete ? .tooLarge : nil)
    }
}
