internal import Platform

/// Reads the TLS settings from Postgres' configuration files. They are needed before Postgres starts, and
/// `postgres -C` would show the agent's values in place of the operator's.
enum SettingsText {
    /// As deep as Postgres lets files include each other.
    private static let mostDepth = 10
    private static let mostBytes = 16 << 20
    static let prefixes = ["ssl", "include", "matriarch.ssl"]

    /// The last value of each setting in the file and in what it includes, without the agent's own file. What
    /// can't be read counts as empty: Postgres reports that.
    static func values(in path: String, depth: Int = 0) -> [String: String] {
        guard depth <= mostDepth, let bytes = try? Files.readAll(path, limit: mostBytes) else { return [:] }
        var values: [String: String] = [:]
        for line in bytes.split(separator: UInt8(ascii: "\n")) {
            guard let (name, value) = assignment(in: line) else { continue }
            guard name.hasPrefix("include") else {
                values[name] = value
                continue
            }
            if value == ManagedSettings.fileName { continue }
            let place = value.hasPrefix("/") ? value : "\(Files.directory(of: path))/\(value)"
            for file in name == "include_dir" ? files(in: place) : [place] {
                values.merge(self.values(in: file, depth: depth + 1)) { $1 }
            }
        }
        return values
    }

    private static func files(in directory: String) -> [String] {
        let names = ((try? Files.list(directory)) ?? []).filter {
            $0.hasSuffix(".conf") && !$0.hasPrefix(".")
        }
        return names.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }.map { "\(directory)/\($0)" }
    }

    /// The setting in a line, if its name begins with one of the prefixes.
    static func assignment(
        in line: ArraySlice<UInt8>, prefixes: [String] = prefixes
    ) -> (name: String, value: String)? {
        func isSpace(_ byte: UInt8) -> Bool { byte <= UInt8(ascii: " ") }
        let (quote, equals, comment) = (UInt8(ascii: "'"), UInt8(ascii: "="), UInt8(ascii: "#"))
        var rest = line.drop(while: isSpace)
        if rest.first == comment { return nil }
        let word = rest.prefix { !isSpace($0) && $0 != equals && $0 != quote }
        let name = String(decoding: word, as: UTF8.self).lowercased()
        guard prefixes.contains(where: name.hasPrefix) else { return nil }
        rest = rest.dropFirst(word.count).drop { isSpace($0) || $0 == equals }
        guard rest.first == quote else {
            return (name, String(decoding: rest.prefix { !isSpace($0) && $0 != comment }, as: UTF8.self))
        }
        rest = rest.dropFirst()
        var value: [UInt8] = []
        while var byte = rest.popFirst() {
            if byte == quote, rest.first != quote { break }
            if byte == quote || byte == UInt8(ascii: "\\") { byte = rest.popFirst() ?? byte }
            value.append(byte)
        }
        return (name, String(decoding: value, as: UTF8.self))
    }
}
