/// The ways in which SQL may have left state in a session that no query can discover. The proxy could not
/// restore such state on another server.
struct SessionStateHazards: OptionSet, Sendable {
    let rawValue: UInt8

    /// A setting whose name is computed at run time may have received a value that outlasts the transaction.
    static let computedName = SessionStateHazards(rawValue: 1)
    /// SQL has run whose text the proxy does not know or could not analyse.
    static let unreadSQL = SessionStateHazards(rawValue: 2)
    /// The session may have state that is not a setting, such as the seed of `random`.
    static let hiddenState = SessionStateHazards(rawValue: 4)
    /// The SQL may have used a table whose name is computed at run time. This matters only if some table or
    /// view in the database has a hazard.
    static let anyRelation = SessionStateHazards(rawValue: 8)
    /// The client has called a user-defined function by its OID. This matters only if some object in the
    /// database has a hazard.
    static let anyFunction = SessionStateHazards(rawValue: 16)

    var obstacle: SessionObstacle? {
        if !isDisjoint(with: [.computedName, .unreadSQL]) { return .computedSetting }
        return contains(.hiddenState) ? .hiddenState : nil
    }
}

/// A call of `set_config` or `current_setting`. A call of `current_setting` is treated like a
/// transaction-local `set_config`, because neither leaves a lasting value.
struct SettingCall: Hashable, Sendable {
    var name: SQLValue
    var isLocal: SQLValue
}

/// The names of the custom settings, such as `app.tenant`, that some SQL uses. The proxy collects the names
/// itself, because Postgres has no view that lists them. A superfluous name does no harm.
struct SettingNames: Equatable, Sendable {
    var names: Set<[UInt8]> = []
    /// Whether a name that may have a lasting value was dropped because `ProxyLimits.settingNames` was
    /// reached.
    var isIncomplete = false
    var hazards: SessionStateHazards = []

    var hasNonASCIIName: Bool { names.joined().contains { $0 >= 128 } }

    /// Records the setting `name` if it is a custom setting, or a hazard if the name is unusable and its
    /// value may last.
    ///
    /// - Parameter mayLast: Whether the setting may receive a value that outlasts the transaction.
    mutating func add(_ name: [UInt8], mayLast: Bool) {
        let name = name.map(SQLLexer.lowercased)
        let parts = name.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        let hasGap = name.contains(SQLToken.gap)
        if name.elementsEqual("seed".utf8) { hazards.insert(.hiddenState) }
        guard parts.count > 1 || hasGap, !names.contains(name) else { return }
        guard !hasGap, name.count < ProxyLimits.settingNameBytes,
            parts.allSatisfy({ $0.first.map { $0 > UInt8(ascii: "9") } == true }),
            parts.joined().allSatisfy({ SQLLexer.isOfWord($0) || $0 == UInt8(ascii: "$") })
        else { return hazards.formUnion(mayLast ? .computedName : []) }
        // Names that are only read or set locally may fill only half of the limit, which leaves room for the
        // names with lasting values.
        if names.count < ProxyLimits.settingNames / (mayLast ? 1 : 2) {
            names.insert(name)
        } else if mayLast {
            isIncomplete = true
        }
    }

    mutating func add(_ call: SettingCall, with parameters: [[UInt8]?] = []) {
        let flag = call.isLocal.text(with: parameters) ?? []
        // A Bind parameter may be in binary format, where true is the single byte 1.
        let mayLast = !SQLValue.isTrue(flag) && !(call.isLocal.hasParameters && flag == [1])
        add(call.name.text(with: parameters) ?? [SQLToken.gap], mayLast: mayLast)
    }
}
