internal import Config

/// A YAML value in which aliases and merge keys have been resolved. Scalars are interpreted as in PyYAML, the
/// library that Patroni uses. PyYAML implements YAML 1.1, where `on` means true and `010` means 8.
enum YAML: Equatable {
    case null
    /// A scalar value. `isPlain` is true if the scalar has no quotes; YAML reads only such a scalar as a
    /// number or a Boolean.
    case scalar(String, isPlain: Bool)
    case sequence([YAML])
    case mapping([String: YAML])

    var text: String? { if case .scalar(let text, _) = self { text } else { nil } }
    var entries: [String: YAML]? { if case .mapping(let entries) = self { entries } else { nil } }

    /// The value as a list of strings: either the scalars of a YAML sequence, or the comma-separated parts of
    /// a single scalar.
    var words: [String] {
        if case .sequence(let items) = self { return items.compactMap(\.text) }
        return text?.split(separator: ",").map(\.trimmed) ?? []
    }

    /// The value as a Boolean, or nil if it is not one. This follows Patroni's `parse_bool`, which also
    /// accepts quoted words such as `'on'`.
    var boolean: Bool? {
        guard let word = text?.lowercased() else { return nil }
        if ["on", "true", "yes", "1"].contains(word) { return true }
        return ["off", "false", "no", "0"].contains(word) ? false : nil
    }

    /// Whether Python's `bool()` would return true for the value. In particular, every non-empty string is
    /// true, even a quoted `'false'`.
    var isTruthy: Bool {
        switch self {
        case .null: false
        case .scalar(let text, let isPlain): isPlain ? boolean ?? (integer != 0) : !text.isEmpty
        case .sequence(let items): !items.isEmpty
        case .mapping(let entries): !entries.isEmpty
        }
    }

    /// The value as an integer, as Python's `int()` would convert it, or nil if the value is not an integer.
    var integer: Int? {
        guard case .scalar(let text, let isPlain) = self else { return nil }
        let digits = text.trimmed.filter { $0 != "_" }
        guard isPlain else { return Int(digits) }
        if digits.hasPrefix("0x") { return Int(digits.dropFirst(2), radix: 16) }
        if digits.hasPrefix("0b") { return Int(digits.dropFirst(2), radix: 2) }
        return (digits.hasPrefix("0") ? Int(digits, radix: 8) : nil) ?? Int(digits)
    }

    /// Returns this value with `later` merged into it, in the way that Patroni merges several configuration
    /// files. Mappings are merged recursively, and a null in `later` removes its key.
    func patched(with later: YAML) -> YAML {
        guard var entries, let changes = later.entries else { return later }
        for (key, value) in changes {
            entries[key] = value == .null ? nil : entries[key]?.patched(with: value) ?? value
        }
        return .mapping(entries)
    }
}
