/// What SQL may have left in a session that no query can find.
struct Hazards: OptionSet, Sendable {
    let rawValue: UInt8

    /// A value that outlasts its transaction, under a name that is not written out.
    static let computedName = Hazards(rawValue: 1)
    /// SQL has run whose text is not known.
    static let unreadSQL = Hazards(rawValue: 2)
    /// State that is no setting, such as the seed of `random`.
    static let hiddenState = Hazards(rawValue: 4)
    /// The name of a table may be computed. That counts only where some table or view has a hazard.
    static let anyRelation = Hazards(rawValue: 8)
    /// Likewise, a function was called by its number.
    static let anyFunction = Hazards(rawValue: 16)

    var obstacle: SessionObstacle? {
        if !isDisjoint(with: [.computedName, .unreadSQL]) { return .computedSetting }
        return contains(.hiddenState) ? .hiddenState : nil
    }
}

/// A call of `set_config`, or of `current_setting`, which leaves as little as a local value does.
struct SettingCall: Hashable, Sendable {
    var name: SQLValue
    var isLocal: SQLValue
}

/// The names of the custom settings, such as `app.tenant`, that some SQL uses. Postgres lists them nowhere. A
/// name too many does no harm.
struct SettingNames: Equatable, Sendable {
    var names: Set<[UInt8]> = []
    /// There were more names than the limit.
    var isIncomplete = false
    var hazards: Hazards = []

    /// - Parameter mayLast: the setting may get a value that outlasts the transaction.
    mutating func add(_ name: [UInt8], mayLast: Bool) {
        let name = name.map(SQLLexer.lowercased)
        let parts = name.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        let hasGap = name.contains(SQLToken.gap)
        if name.elementsEqual("seed".utf8) { hazards.insert(.hiddenState) }
        guard parts.count > 1 || hasGap, !names.contains(name) else { return }
        guard !hasGap, name.count < Limit.settingNameBytes,
            parts.allSatisfy({ $0.first.map { $0 > UInt8(ascii: "9") } == true }),
            parts.joined().allSatisfy({ SQLLexer.isOfWord($0) || $0 == UInt8(ascii: "$") })
        else { return hazards.formUnion(mayLast ? .computedName : []) }
        // The other names must leave room for those that matter.
        if names.count < Limit.settingNames / (mayLast ? 1 : 2) {
            names.insert(name)
        } else if mayLast {
            isIncomplete = true
        }
    }

    mutating func add(_ call: SettingCall, with parameters: [[UInt8]?] = []) {
        let flag = call.isLocal.text(with: parameters) ?? []
        // A parameter may be binary.
        let mayLast = !SQLValue.isTrue(flag) && !(call.isLocal.hasParameters && flag == [1])
        add(call.name.text(with: parameters) ?? [SQLToken.gap], mayLast: mayLast)
    }
}
