import Consensus

/// The data type of a setting. It defines how a value is parsed from text and formatted as text, and
/// describes the allowed values.
struct SettingKind<Value: Hashable & Sendable>: Sendable {
    let allowed: String
    let parse: @Sendable (String) throws(InvalidSettingValue) -> Value
    let print: @Sendable (Value) -> String

    /// The optional variant of this type, in which an empty string stands for nil.
    var orUnset: SettingKind<Value?> {
        SettingKind<Value?>(
            allowed: allowed,
            parse: { (text) throws(InvalidSettingValue) -> Value? in text.isEmpty ? nil : try parse(text) },
            print: { value in value.map(print) ?? "" })
    }

    /// The optional variant of this type, in which `off` stands for nil.
    var orOff: SettingKind<Value?> {
        SettingKind<Value?>(
            allowed: "\(allowed), or off",
            parse: { (text) throws(InvalidSettingValue) -> Value? in
                BooleanParser.words[text.lowercased()] == false && text != "0" ? nil : try parse(text)
            },
            print: { value in value.map(print) ?? "off" })
    }
}

extension SettingKind where Value: Comparable {
    private static func quantity(
        _ range: ClosedRange<Value>, read: @escaping @Sendable (String) throws(InvalidSettingValue) -> Value,
        write: @escaping @Sendable (Value) -> String
    ) -> Self {
        let allowed = "\(write(range.lowerBound)) … \(write(range.upperBound))"
        return SettingKind(
            allowed: allowed,
            parse: { (text) throws(InvalidSettingValue) -> Value in
                let value = try read(text)
                guard range.contains(value) else { throw .outside(allowed) }
                return value
            },
            print: write)
    }

    static func duration(_ range: ClosedRange<Duration>) -> Self where Value == Duration {
        quantity(range, read: UnitValueFormat.duration, write: { UnitValueFormat.text($0) })
    }

    static func size(_ range: ClosedRange<UInt64>) -> Self where Value == UInt64 {
        quantity(range, read: UnitValueFormat.bytes, write: { UnitValueFormat.text(bytes: $0) })
    }
}

extension SettingKind where Value == Int {
    static func integer(_ range: ClosedRange<Int>, allowed words: String? = nil) -> Self {
        let allowed = words ?? "\(range.lowerBound) … \(range.upperBound)"
        return SettingKind(
            allowed: allowed,
            parse: { (text) throws(InvalidSettingValue) -> Int in
                guard let value = Int(text) else {
                    throw .bad("the value is not a whole number; allowed: \(allowed)")
                }
                guard range.contains(value) else { throw .outside(allowed) }
                return value
            },
            print: { "\($0)" })
    }

    static func percent(_ range: ClosedRange<Int>) -> Self {
        let number = integer(range, allowed: "\(range.lowerBound)% … \(range.upperBound)%")
        return SettingKind(
            allowed: number.allowed,
            parse: { (text) throws(InvalidSettingValue) -> Int in
                try number.parse(text.hasSuffix("%") ? text.dropLast().trimmed : text)
            },
            print: { "\($0)%" })
    }

    static var port: Self { integer(1...65535) }
    static var portOrOff: Self { integer(0...65535, allowed: "1 … 65535, or 0 for none") }
}

extension SettingKind where Value == String {
    /// Returns the type for a name that is safe to use in file names, DNS names and log lines. `what` says in
    /// error messages which kind of name it is.
    static func name(_ what: String) -> Self {
        let allowed = "letters, digits, '-', '_' and '.', at most 63 characters"
        return SettingKind(
            allowed: allowed,
            parse: { (text) throws(InvalidSettingValue) -> String in
                let fits = text.unicodeScalars.allSatisfy { scalar in
                    scalar.isASCII && (scalar.properties.isAlphabetic || ("0"..."9").contains(scalar))
                        || "-_.".unicodeScalars.contains(scalar)
                }
                guard !text.isEmpty, fits else {
                    throw .bad("the value is not a valid \(what); allowed: \(allowed)")
                }
                guard text.utf8.count <= 63 else {
                    throw InvalidSettingValue(
                        problem: "the name has \(text.utf8.count) characters; a \(what) has at most 63")
                }
                return text
            },
            print: { $0 })
    }

    /// An absolute path of at most 512 bytes. Postgres allows paths of up to 1023 bytes, and needs room to
    /// append long file names to a directory.
    static var path: Self {
        path(atMost: 512, because: "Postgres needs room to append file names to it")
    }

    /// The absolute path of a directory for Unix sockets. It is limited to 92 bytes, because a socket's path
    /// may have 107 bytes and the longest socket name is `/.s.PGSQL.65535`.
    static var socketDirectory: Self {
        path(atMost: 92, because: "the full path of a Unix socket in this directory must fit in 107 bytes")
    }

    /// The absolute path of the Unix socket of a Postgres server or a connection pooler on this machine.
    static var postgresSocket: Self {
        let file = path
        return SettingKind(
            allowed: "an absolute path that ends in .s.PGSQL.PORT",
            parse: { (text) throws(InvalidSettingValue) -> String in
                let path = try file.parse(text)
                let name = path.split(separator: "/").last ?? ""
                guard name.hasPrefix(".s.PGSQL."), UInt16(name.dropFirst(9)) != nil else {
                    throw .bad("this is not the path of a pooler's socket: it must end in .s.PGSQL.PORT")
                }
                return path
            },
            print: file.print)
    }

    private static func path(atMost limit: Int, because reason: String) -> Self {
        SettingKind(
            allowed: "an absolute path",
            parse: { (text) throws(InvalidSettingValue) -> String in
                guard text.hasPrefix("/") else {
                    throw .bad("the value is not an absolute path; begin it with /")
                }
                guard text.count > 1 else {
                    throw .bad("the root directory is not allowed; choose a dedicated directory")
                }
                guard text.utf8.count <= limit else {
                    let problem =
                        "the path is \(text.utf8.count) bytes long; the limit is \(limit), because \(reason)"
                    throw InvalidSettingValue(problem: problem)
                }
                return text.hasSuffix("/") ? String(text.dropLast()) : text
            },
            print: { $0 })
    }

    /// A host name or a numeric IP address, without a port.
    static var host: Self {
        SettingKind(
            allowed: "a host name or an IP address",
            parse: { (text) throws(InvalidSettingValue) -> String in
                guard PeerAddress.isHost(text) else {
                    throw .bad("the value must be a host name or an IP address, without a port")
                }
                return text
            },
            print: { $0 })
    }

    /// An address to listen on: `*` or a numeric IP address. Host names are not allowed, because the agent
    /// would have to wait for DNS at startup.
    static var listenAddress: Self {
        SettingKind(
            allowed: "'*' (all, IPv4 and IPv6) or one IP address",
            parse: { (text) throws(InvalidSettingValue) -> String in
                guard text == "*" || PeerAddress.isNumeric(text) else {
                    throw .bad("the value is neither '*' nor an IP address")
                }
                return text
            },
            print: { $0 })
    }

    /// The name of a Postgres role, exactly as Postgres stores it, without SQL quoting.
    static var role: Self {
        SettingKind(
            allowed: "a role name of at most 63 bytes, not beginning with pg_",
            parse: { (text) throws(InvalidSettingValue) -> String in
                guard !text.isEmpty, text.utf8.count <= 63, !text.contains("\n") else {
                    throw .bad("a role name must be 1 to 63 bytes long")
                }
                guard !text.hasPrefix("pg_") else {
                    throw .bad("role names that begin with pg_ are reserved by Postgres")
                }
                return text
            },
            print: { $0 })
    }
}

extension SettingKind where Value: RawRepresentable & CaseIterable, Value.RawValue == String {
    static var choice: Self {
        let names = Value.allCases.map(\.rawValue)
        let allowed = names.joined(separator: ", ")
        return SettingKind(
            allowed: allowed,
            parse: { (text) throws(InvalidSettingValue) -> Value in
                // As in postgresql.conf, case is ignored, and only a Boolean value may be abbreviated.
                let truth =
                    Set(names) == ["on", "off"]
                    ? BooleanParser.read(text) : BooleanParser.words[text.lowercased()]
                guard let value = Value(rawValue: truth.map { $0 ? "on" : "off" } ?? text.lowercased()) else {
                    throw .bad(
                        "the value must be one of "
                            + "\(allowed)\(SpellingSuggestion.suggestion(for: text, among: names))"
                    )
                }
                return value
            },
            print: { $0.rawValue })
    }
}

/// Parses the spellings of a Boolean value that postgresql.conf allows.
enum BooleanParser {
    static let words = [
        "on": true, "true": true, "yes": true, "1": true, "off": false, "false": false, "no": false,
        "0": false,
    ]

    /// Returns the Boolean that `text` stands for, or nil if it is not a Boolean. The text may be any of
    /// `words` or an unambiguous prefix of one, in upper or lower case.
    static func read(_ text: String) -> Bool? {
        let meanings = Set(words.filter { $0.key.hasPrefix(text.lowercased()) }.values)
        return meanings.count == 1 ? meanings.first : nil
    }
}

extension SettingKind where Value == [PeerAddress] {
    static var peers: Self {
        SettingKind(
            allowed: "host, host:port, [IPv6]:port or dns:name, separated by commas",
            parse: { (text) throws(InvalidSettingValue) -> [PeerAddress] in try PeerAddress.list(text) },
            print: { $0.map(\.description).joined(separator: ", ") })
    }
}

extension SettingKind where Value == [String] {
    static func names(_ what: String) -> Self { list(of: .name(what)) }

    static func list(of one: SettingKind<String>, atMost most: Int? = nil) -> Self {
        SettingKind(
            allowed: "a comma-separated list (each entry: \(one.allowed))"
                + (most.map { " with at most \($0) entries" } ?? ""),
            parse: { (text) throws(InvalidSettingValue) -> [String] in
                var names: [String] = []
                for part in text.split(separator: ",") where !part.trimmed.isEmpty {
                    names.append(try one.parse(part.trimmed))
                }
                if let most, names.count > most {
                    throw .bad("the list has \(names.count) entries; at most \(most) are allowed")
                }
                return names
            },
            print: { $0.joined(separator: ", ") })
    }

    static var tags: Self {
        SettingKind(
            allowed: NodeTagParser.allowed,
            parse: { (text) throws(InvalidSettingValue) -> [String] in try NodeTagParser.list(text) },
            print: { $0.joined(separator: ", ") })
    }
}

extension InvalidSettingValue {
    static func outside(_ allowed: String) -> InvalidSettingValue {
        InvalidSettingValue(problem: "the value is out of range; allowed: \(allowed)")
    }
}
