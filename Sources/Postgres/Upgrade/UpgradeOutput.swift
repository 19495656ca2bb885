internal import Config
internal import Platform

/// The output of a successful run of pg_upgrade, parsed into warnings, together with the report files that
/// the warnings refer to.
struct UpgradeOutput {
    struct Warning {
        /// The name of pg_upgrade's check and its explanation of the warning, joined into one line.
        var text: String
        /// The path and the content of the report file that the warning refers to; nil if the warning refers
        /// to no existing file.
        var file: (path: String, content: String)?
    }

    let said: String
    let warnings: [Warning]

    /// Parses pg_upgrade's output `said`, and reads the report files that its warnings refer to.
    ///
    /// - Parameter directory: The working directory of pg_upgrade, against which relative paths are resolved.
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

    /// Extracts the warnings from pg_upgrade's output, each as one line. There are two forms. A check whose
    /// result line ends in `warning` or `notice` is followed by one paragraph of explanation. Other warnings
    /// are paragraphs that begin with `WARNING:` or `pg_upgrade: warning:`.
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
        // Remove duplicates, because the server repeats its warnings for each session that pg_upgrade opens.
        var seen: Set<String> = []
        return found.map { $0.flatMap { $0.split(whereSeparator: \.isWhitespace) }.joined(separator: " ") }
            .filter { seen.insert($0).inserted }
    }

    /// Saves pg_upgrade's output and the report files of its warnings in `notes`. The script
    /// `delete_old_cluster.sh` is deliberately not saved, because the directory that it deletes holds the new
    /// data after the upgrade.
    ///
    /// - Returns: The warnings for the operator. A warning with a report file includes the path of the saved
    ///   copy and the file's first lines.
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

    /// Returns the warnings for which the agent can't detect that the operator has resolved them. Warnings
    /// about extensions to update and about tracked indexes to rebuild are omitted, because the agent
    /// monitors that work itself.
    ///
    /// - Parameter watchedIndexes: The indexes that the alarm `reindex-needed` tracks, each in the format of
    ///   `watchedIndex`.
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
