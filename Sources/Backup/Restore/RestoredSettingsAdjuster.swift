internal import Config
internal import Platform
internal import Postgres

/// Adjusts the Postgres settings of a restored backup, so that Postgres can start on this machine and with
/// the restored data. Every change is reported to the operator.
///
/// Only files inside the restored directory are changed, because files elsewhere may belong to a running
/// Postgres.
struct RestoredSettingsAdjuster {
    let instance: PostgresInstance

    private static let libraryLists = ["shared", "session", "local"].map { $0 + "_preload_libraries" }
    /// The maximum number of passes that remove rejected parameters. Several passes are needed because
    /// Postgres reports invalid values only after all unknown parameters are gone.
    private static let mostRounds = 10

    /// The paths of the configuration files inside the restored directory, including files that other
    /// configuration files include.
    private var files: [String] {
        var found = ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists)
        var next = 0
        while next < found.count {
            let (path, lines) = (found[next], (try? SettingLine.all(in: found[next])) ?? [])
            // An included file that cannot be read is skipped here. `fit` comments out the line that includes
            // a missing file.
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

    /// Removes the settings that refer to something which this machine lacks, such as included files,
    /// libraries, locales and time zones.
    ///
    /// - Returns: A message for the operator about each change.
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
        let libraries = SharedLibraryLocator(instance, path: try values()["dynamic_library_path"])
        try rewrite { line, _ in
            guard let name = line.name, Self.libraryLists.contains(name) else { return line }
            let missing = libraries.missing(in: line.value, of: name)
            if missing.isEmpty { return line }
            notes.append(
                "libraries that are not installed on this machine were removed from \(name): "
                    + missing.joined(separator: ", "))
            let kept = SharedLibraryLocator.names(in: line.value).filter { !missing.contains($0) }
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
            environment: TemporaryPostgresServer.environment, until: .after(.seconds(30)))
        return exit.isSuccess ? [] : Set(said.matches(of: #/parameter "([^"]+)"/#).map { $0.1.lowercased() })
    }

    /// Raises `max_prepared_transactions` if the restored data has more prepared transactions than its
    /// settings allow. This happens if the cluster raised the setting after the backup was taken.
    ///
    /// - Parameter limit: The new value. It is the value that was used for WAL replay, so it is known to be
    ///   enough for these transactions and their locks.
    /// - Returns: A message for the operator if the setting was raised.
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
