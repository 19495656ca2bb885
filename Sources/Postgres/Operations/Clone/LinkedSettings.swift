internal import Platform

/// Completes a base backup with the configuration files and certificates that are links at the source.
///
/// pg_basebackup skips links, and Postgres would not start without these. Only files in the data directory
/// that the configuration names are fetched.
struct LinkedSettings {
    let source: Session
    let backup: String

    private static let mostBytes = 16 << 20
    /// As deep as Postgres lets files include each other.
    private static let mostDepth = 10

    /// - Returns: the paths that were fetched.
    func fetch() throws -> [String] {
        try ["server.crt", "server.key"].flatMap(fetchFile)
            + ["postgresql.conf", "postgresql.auto.conf"].flatMap { try fetchSettings($0, depth: 0) }
    }

    private func fetchSettings(_ path: String, depth: Int) throws -> [String] {
        // What the agent's own file includes describes the source, and was taken out on purpose.
        guard depth <= Self.mostDepth, Self.isInside(path), path != ManagedSettings.fileName else {
            return []
        }
        var fetched = try fetchFile(path)
        guard Files.exists("\(backup)/\(path)") else { return fetched }
        let beside = path.contains("/") ? Files.directory(of: path) + "/" : ""
        let naming = #/\s*(include(?:_dir|_if_exists)?|ssl_\w+_file)\b[\s=]*(?:'([^']+)'|([\w.\/-]+))/#
        for line in try Files.readText("\(backup)/\(path)", limit: Self.mostBytes).split(separator: "\n")
        where !line.hasPrefix("#") {
            guard let match = line.prefixMatch(of: naming.ignoresCase()), let name = match.2 ?? match.3,
                Self.isInside(String(name))
            else { continue }
            switch match.1.lowercased() {
            case "include_dir": fetched += try fetchDirectory(beside + name, depth: depth + 1)
            case "include", "include_if_exists": fetched += try fetchSettings(beside + name, depth: depth + 1)
            default: fetched += try fetchFile(String(name))
            }
        }
        return fetched
    }

    private func fetchDirectory(_ path: String, depth: Int) throws -> [String] {
        try Files.makeDirectories("\(backup)/\(path)", mode: 0o700)
        return try Self.settingsFiles(in: path, at: source).flatMap {
            try fetchSettings("\(path)/\($0)", depth: depth)
        }
    }

    private func fetchFile(_ path: String) throws -> [String] {
        let file = "\(backup)/\(path)"
        guard !Files.exists(file), let bytes = try Self.bytes(of: path, at: source) else { return [] }
        try Files.makeDirectories(Files.directory(of: file), mode: 0o700)
        try Files.replaceDurably(file, bytes)
        return [path]
    }

    /// The names that `include_dir` reads in a directory of the source.
    static func settingsFiles(in path: String, at source: Session) throws -> [String] {
        let question = "select name from pg_ls_dir($1, true, false) name where name ~ '^[^.].*[.]conf$'"
        return try source.query(question, [path], until: Deadline.after(.seconds(15))).cells.compactMap {
            $0[0]
        }
    }

    /// A file in the source's data directory; nil when there is none.
    static func bytes(of path: String, at source: Session) throws -> [UInt8]? {
        // Opening a FIFO, whose size is 0, would never end.
        let question = """
            select case size when 0 then ''::bytea
                else pg_read_binary_file($1, 0, \(mostBytes), true) end
            from pg_stat_file($1, true) where not isdir
            """
        do { return try source.bytes(question, [path], until: Deadline.after(.seconds(15))) } catch {
            // What the source's Postgres can't read it does not use.
            if error.state == nil { throw error }
            return nil
        }
    }

    private static func isInside(_ path: String) -> Bool {
        !path.hasPrefix("/") && !path.split(separator: "/").contains("..")
    }
}
