/// Collects the names of custom settings, such as `app.tenant`, from the text of statements. Postgres lists
/// them nowhere. A name too many does no harm, so this reads words and no SQL.
struct SettingNames: Equatable, Sendable {
    private enum Expectation { case nothing, nameAfterSet, argument }

    var names: Set<[UInt8]> = []
    /// There were more names than the limit.
    var isIncomplete = false
    /// The parameters of the current statement that stand for a name, counted from 1.
    private var parameters: [Int] = []

    private var expectation = Expectation.nothing
    /// The last eight letters of the current word, and its length.
    private var ending: UInt64 = 0
    private var length = 0
    /// The current word, while a name is expected.
    private var word: [UInt8] = []
    private var followsDollar = false

    private static let dollar = UInt8(ascii: "$")
    /// RESET defines an unknown setting too, as the empty text.
    private static let commands = [ending(of: "set"), ending(of: "reset")]
    private static let functions = [ending(of: "set_config"), ending(of: "current_setting")]
    private static let passedOver = ["session", "local", "e"].map { [UInt8]($0) }

    private static func ending(of word: String) -> UInt64 { word.utf8.reduce(0) { $0 << 8 | UInt64($1) } }

    private static func lowercased(_ byte: UInt8) -> UInt8 { (65...90).contains(byte) ? byte | 0x20 : byte }

    private static func isOfName(_ byte: UInt8) -> Bool {
        byte >= 128 || (97...122).contains(byte) || (48...57).contains(byte) || byte == 95 || byte == 46
    }

    mutating func take(_ text: Bytes) {
        for raw in text where raw != UInt8(ascii: "\"") {
            let byte = Self.lowercased(raw)
            if Self.isOfName(byte) || byte == Self.dollar && length > 0 {
                (ending, length) = (ending << 8 | UInt64(byte), length + 1)
                if expectation != .nothing, length <= Limit.settingNameBytes { word.append(byte) }
                continue
            }
            if length > 0 { endWord() }
            followsDollar = byte == Self.dollar
        }
    }

    /// - Returns: the parameters that stand for a name.
    mutating func endStatement() -> [Int] {
        if length > 0 { endWord() }
        expectation = .nothing
        return exchange(&parameters, with: [])
    }

    mutating func add(_ name: [UInt8]) {
        let name = name.map(Self.lowercased)
        let parts = name.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count > 1, name.count < Limit.settingNameBytes, !names.contains(name),
            parts.allSatisfy({ $0.first.map { $0 > UInt8(ascii: "9") } == true }),
            name.allSatisfy({ Self.isOfName($0) || $0 == Self.dollar })
        else { return }
        if names.count < Limit.settingNames { names.insert(name) } else { isIncomplete = true }
    }

    private mutating func endWord() {
        let last = ending
        (ending, length) = (0, 0)
        if expectation != .nothing {
            defer { word.removeAll(keepingCapacity: true) }
            if Self.passedOver.contains(word) { return }
            // The end of a quote in dollars is no part of the name.
            while word.last == Self.dollar { word.removeLast() }
            add(word)
            if expectation == .argument, followsDollar, parameters.count < Limit.settingNames,
                let number = Int(String(decoding: word, as: UTF8.self))
            {
                parameters.append(number)
            }
        }
        expectation =
            Self.commands.contains(last)
            ? .nameAfterSet : Self.functions.contains(last) ? .argument : .nothing
    }
}
