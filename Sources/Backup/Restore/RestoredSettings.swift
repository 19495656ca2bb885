internal import Config
internal import Platform
internal import Postgres

/// Makes the settings of a backup fit the machine and the moment that it is restored on. Each change is told.
///
/// Only files inside the restored directory are changed: others may be those of a running Postgres.
struct RestoredSettings {
    let instance: PostgresInstance

    private static let libraryLists = ["shared", "session", "local"].map { $0 + "_preload_libraries" }
    /// Postgres names all invalid values at once, but only after all unknown names are gone.
    private static let mostRounds = 10

    /// The configuration files in the directory, those that others include too.
    private var files: [String] {
        var found = ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists)
        var next = 0
        while next < found.count {
            let (path, lines) = (found[next], (try? SettingLine.all(in: found[next])) ?? [])
            // An include that can't be read is dealt with by `fit`.
            let included = lines.flatMap { (try? SettingInclude($0, in: path)?.files()) ?? [] }.map(
                Restore.resolved)
            for file in included where Files.kind(of: file) != nil && !found.contains(file) {
                if file.hasPrefix(instance.dataDirectory + "/") { found.append(file) }
            }
            next += 1
        }
        return found
    }

    private func rewrite(_ change: (SettingLine, _ file: String) -> SettingLine) throws {
        for file in files {
            let lines = try SettingLine.all(in: file)
            let text = SettingLine.text(of: lines.map { change($0, file) })
            if text != SettingLine.text(of: lines) { try Files.replaceDurably(file, text) }
        }
    }

    private func values() throws -> [String: String] {
        try ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists)
            .flatMap { try SettingLine.flattened(SettingLine.all(in: $0), of: $0) }.values
    }

    /// Takes out what this machine lacks: included files, libraries, locales, time zones and the like.
    ///
    /// - Returns: sentences for the operator.
    func fit() throws -> [String] {
        var notes: [String] = []
        try rewrite { line, file in
            guard let include = SettingInclude(line, in: file), include.kind != .optionalFile,
                !Files.exists(include.path)
            else { return line }
            notes.append(
                "the included file \(include.path) is not on this machine, so its settings are left out")
            return line.commentedOut
        }
        let libraries = Libraries(instance, path: try values()["dynamic_library_path"])
        try rewrite { line, _ in
            guard let name = line.name, Self.libraryLists.contains(name) else { return line }
            let missing = libraries.missing(in: line.value, of: name)
            if missing.isEmpty { return line }
            notes.append(
                "libraries that are not installed on this machine were removed from \(name): "
                    + missing.joined(separator: ", "))
            let kept = Libraries.names(in: line.value).filter { !missing.contains($0) }
            return SettingLine(name, kept.map { "\"\($0)\"" }.joined(separator: ","))
        }
        var dropped: Set<String> = []
        for _ in 0..<Self.mostRounds {
            let refused = try refusedNames().subtracting(dropped)
            if refused.isEmpty { break }
            dropped.formUnion(refused)
            try rewrite { line, _ in line.name.map(refused.contains) == true ? line.commentedOut : line }
        }
        return notes
            + dropped.sorted().map {
                "\($0) was reset to its default, because Postgres rejects the restored value on this machine"
            }
    }

    private func refusedNames() throws -> Set<String> {
        let place = ["-D", instance.dataDirectory, "-c", "data_directory=\(instance.dataDirectory)"]
        let (exit, _, said) = try ChildProcess.run(
            instance.program("postgres"), place + ["-c", "lc_messages=C", "-C", "port"],
            environment: PrivateServer.environment, until: .after(.seconds(30)))
        return exit.isSuccess ? [] : Set(said.matches(of: #/parameter "([^"]+)"/#).map { $0.1.lowercased() })
    }

    /// The limit may have been raised after the backup, and Postgres needs a place for each transaction that
    /// was prepared at the restored moment.
    ///
    /// - Parameter limit: the value with which Postgres has recovered them, and their locks.
    func makeRoomForPrepared(limit: Int) throws -> [String] {
        let (name, count) = ("max_prepared_transactions", try Files.list(instance.data("pg_twophase")).count)
        guard try values()[name].flatMap({ Int($0) }) ?? 0 < count else { return [] }
        try rewrite { line, _ in line.name == name ? line.commentedOut : line }
        let line = SettingLine.text(of: [SettingLine(name, String(limit))])
        _ = try Files.append(instance.data(ClusterSettingsFile.name), line)
        return [
            "the restored data has \(count) prepared transactions, more than its settings allowed. "
                + "\(name) was raised to \(limit), the value that the restore used to replay WAL"
        ]
    }
}
