internal import Config
internal import Platform

/// What a successful run of pg_upgrade has warned of, and the files that it has written.
struct UpgradeOutput {
    struct Warning {
        /// The name of the check and pg_upgrade's explanation, on one line.
        var text: String
        /// The file that the explanation names, with its content; nil when it names none.
        var file: (path: String, content: String)?
    }

    let said: String
    let warnings: [Warning]

    /// - Parameter directory: where pg_upgrade ran.
    init(_ said: String, in directory: String) throws {
        self.said = said
        warnings = try Self.warnings(in: said).map { text in
            guard let name = text.firstMatch(of: #/\S+\.(?:txt|sql)\b/#).map({ String($0.0) }) else {
                return Warning(text: text)
            }
            let path = name.hasPrefix("/") ? name : "\(directory)/\(name)"
            guard Files.exists(path) else { return Warning(text: text) }
            return Warning(text: text, file: (name, try Files.readText(path, limit: 64 << 20)))
        }
    }

    /// A check that has something to say ends its line with `warning` or `notice`, and one paragraph follows.
    /// Other warnings are paragraphs that begin with `WARNING:`.
    static func warnings(in said: String) -> [String] {
        var found: [[Substring]] = []
        var isOpen = false
        for line in said.split(separator: "\n", omittingEmptySubsequences: false) {
            if let check = line.wholeMatch(of: #/(.*\S)\s{2,}(?:warning|notice)/#) {
                found.append([check.1 + ":"])
                isOpen = true
            } else if line.hasPrefix("WARNING:") || line.hasPrefix("pg_upgrade: warning:") {
                found.append([line])
                isOpen = true
            } else if line.contains(#/\s\sok$/#) || line.isEmpty && found.last?.last?.hasSuffix(":") != true {
                isOpen = false
            } else if isOpen {
                found[found.count - 1].append(line)
            }
        }
        // The server repeats its warnings for each session.
        var seen: Set<String> = []
        return found.map { $0.flatMap { $0.split(whereSeparator: \.isWhitespace) }.joined(separator: " ") }
            .filter { seen.insert($0).inserted }
    }

    /// Keeps the output and the files. `delete_old_cluster.sh` is not kept on purpose: the directory that it
    /// deletes holds the new data by then.
    ///
    /// - Returns: the warnings for the operator, each with the kept file's path and its first lines.
    func keep(in notes: UpgradeNotes) throws -> [String] {
        try notes.begin()
        try notes.keep(said, as: "pg_upgrade.log")
        return try warnings.map { warning in
            guard let (path, content) = warning.file else { return warning.text }
            let kept = try notes.keep(content, as: String(path.split(separator: "/").last ?? ""))
            let lines = content.split(separator: "\n").map { String($0).trimmed }
            let shown = lines.prefix(12) + (lines.count > 12 ? ["…"] : [])
            return warning.text.replacing(path, with: kept) + " [\(shown.joined(separator: " | "))]"
        }
    }

    /// The warnings whose end the agent can't see. It does see extensions being updated, and indexes being
    /// rebuilt.
    ///
    /// - Parameter watchedIndexes: the indexes of the alarm `reindex-needed`, by `watchedIndex`.
    func unwatchedWarnings(watchedIndexes: Set<String>) -> [String] {
        warnings.compactMap { warning in
            guard let (path, content) = warning.file else { return warning.text }
            if path.hasSuffix("update_extensions.sql") { return nil }
            guard path.hasSuffix("unicode_dependent_rels.txt") else { return "\(warning.text)\n\(content)" }
            var (database, others) = ("", [String]())
            for line in content.split(separator: "\n") {
                if let heading = line.wholeMatch(of: #/In database: (.*)/#) {
                    database = String(heading.1)
                    continue
                }
                let relation = line.wholeMatch(of: #/\s*\(oid=(\d+)\) (.*)/#)
                if watchedIndexes.contains(Self.watchedIndex(String(relation?.1 ?? ""), in: database)) {
                    continue
                }
                others.append("\(relation?.2 ?? line) in the database \(database)")
            }
            if others.isEmpty { return nil }
            return
                "A new version of Unicode may have changed the results of check constraints, partition keys, "
                + "materialized views or indexes of these relations:\n" + others.joined(separator: "\n")
        }
    }

    static func watchedIndex(_ oid: String, in database: String) -> String { "\(oid) \(database)" }
}
