/// Parses a psql command line to find out which database, user and server it selects. `matriarch connect`
/// uses this for the arguments that it passes to psql.
struct PsqlArguments: Equatable {
    var database: String?
    var user: String?
    /// Whether the arguments give a host or a port, or a connection string that might contain one.
    var namesServer = false

    /// The psql options that take a value, with their short and long names. psql also accepts a prefix of a
    /// long name.
    private static let options: [(letter: Character, name: String)] = [
        ("d", "dbname"), ("U", "username"), ("h", "host"), ("p", "port"), ("c", "command"), ("f", "file"),
        ("F", "field-separator"), ("L", "log-file"), ("o", "output"), ("P", "pset"),
        ("R", "record-separator"), ("T", "table-attr"), ("v", "set"), ("v", "variable"),
    ]

    init(_ words: [String]) {
        var (rest, operands) = (words[...], [String]())
        while let word = rest.popFirst() {
            if word == "--" {
                operands += rest
                break
            } else if word.hasPrefix("--") {
                let parts = word.dropFirst(2).split(
                    separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                guard let option = Self.options.first(where: { $0.name.hasPrefix(parts[0]) }) else {
                    continue
                }
                handleOption(option.letter, parts.count == 2 ? String(parts[1]) : rest.popFirst())
            } else if word.hasPrefix("-") {
                guard let index = word.firstIndex(where: Self.options.map(\.letter).contains) else {
                    continue
                }
                let attached = word[index...].dropFirst()
                handleOption(word[index], attached.isEmpty ? rest.popFirst() : String(attached))
            } else {
                operands.append(word)
            }
        }
        for operand in operands where database == nil || user == nil {
            handleOption(database == nil ? "d" : "U", operand)
        }
    }

    private mutating func handleOption(_ letter: Character, _ value: String?) {
        if letter == "U" { user = value }
        if letter == "d" { database = value }
        let isString = letter == "d" && value.map { $0.contains("=") || $0.contains("://") } == true
        if letter == "h" || letter == "p" || isString { namesServer = true }
    }
}
