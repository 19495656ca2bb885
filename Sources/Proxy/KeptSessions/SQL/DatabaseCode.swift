/// What the code that is stored in a database may leave in a session (docs/internals/sessions.md: Custom
/// settings). Objects are known by their names alone, whatever their schema.
struct DatabaseCode {
    /// Changes with the database's functions.
    let version: [UInt8]
    private(set) var settings = SettingNames()
    /// There is a policy, and something reads a setting whose name it computes.
    private let hidesNames: Bool
    /// Of each object that has any, itself or through what it uses.
    private var hazards: [SQLWord: Hazards] = [:]
    private var relations: Set<SQLWord> = []
    /// For each word, the objects whose code has it. Only `spread` needs it.
    private var users: [SQLWord: [SQLWord]] = [:]

    /// The user of what runs without being named, such as the function of a cast.
    private static let everybody: SQLWord = "*"

    /// Takes the answer to `CodeQueries.askForSources`.
    init(_ answered: Dialogue, version: [UInt8]) {
        let calls = ["function call", "relation call"].flatMap(answered.rows).map {
            (name: $0.name, call: NodeTree.call(in: $0.value ?? []))
        }
        self.version = version
        hidesNames =
            !answered.rows("computed").isEmpty
            || !answered.rows("policy").isEmpty && calls.contains(where: \.call.readsComputedName)
        relations = Set(answered.rows("relation call").map { SQLWord($0.name) })
        for (name, code) in answered.rows("function") + calls.map({ ($0.name, $0.call.sql) }) {
            var reader = CodeReader(settings)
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

    /// Takes the answer to `CodeQueries.askForUses`, and gives each object the hazards of all that it uses.
    mutating func spread(_ answered: Dialogue) {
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

    /// Why a session can't move that has sent these words, and has these hazards by its own statements.
    func obstacle(for words: WordFilter, with own: Hazards) -> SessionObstacle? {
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
