internal import Config
internal import Platform

/// Completes a base backup with the configuration files and certificates that are links at the source.
///
/// pg_basebackup skips links, and Postgres would not start without these. Only files in the data directory
/// that the configuration names are fetched.
struct LinkedSettings {
    let source: Connection
    let backup: String

    /// - Returns: the paths that were fetched.
    func fetch() throws -> [String] {
        var fetched = try ["server.crt", "server.key"].flatMap(fetchFile)
        func lines(of path: String) throws -> [SettingLine] {
            // What the agent's own file includes describes the source, and was taken out on purpose.
            guard path != ManagedSettings.fileName else { return [] }
            fetched += try fetchFile(path)
            return try Files.exists("\(backup)/\(path)") ? SettingLine.all(in: "\(backup)/\(path)") : []
        }
        for main in ["postgresql.conf", "postgresql.auto.conf"] {
            let all = try SettingLine.flattened(try lines(of: main), of: main) { (include: SettingInclude) in
                guard Self.isInside(include.path) else { return [] }
                guard include.kind == .directory else { return [(include.path, try lines(of: include.path))] }
                try Files.makeDirectories("\(backup)/\(include.path)", mode: 0o700)
                let names = try Self.names(in: include.path, at: source)
                return try SettingInclude.files(among: names, in: include.path).map {
                    ($0, try lines(of: $0))
                }
            }
            for line in all where line.name?.wholeMatch(of: #/ssl_\w+_file/#) != nil {
                if !line.value.isEmpty, Self.isInside(line.value) { fetched += try fetchFile(line.value) }
            }
        }
        return fetched
    }

    private func fetchFile(_ path: String) throws -> [String] {
        let file = "\(backup)/\(path)"
        guard !Files.exists(file), let bytes = try Self.bytes(of: path, at: source) else { return [] }
        try Files.makeDirectories(Files.directory(of: file), mode: 0o700)
        try Files.replaceDurably(file, bytes)
        return [path]
    }

    /// The names of settings files in a directory of the source.
    static func names(in path: String, at source: Connection) throws -> [String] {
        let question = "select name from pg_ls_dir($1, true, false) name where name ~ '^[^.].*[.]conf$'"
        return try source.query(question, [path], until: .after(.seconds(15))).firstColumn
    }

    /// A file in the source's data directory; nil when there is none.
    static func bytes(of path: String, at source: Connection) throws -> [UInt8]? {
        // Opening a FIFO, whose size is 0, would never end.
        let question = """
            select case size when 0 then ''::bytea
                else pg_read_binary_file($1, 0, \(SettingLine.mostBytes), true) end
            from pg_stat_file($1, true) where not isdir
            """
        do { return try source.bytes(question, [path], until: .after(.seconds(15))) } catch {
            // What the source's Postgres can't read it does not use.
            if error.state == nil { throw error }
            return nil
        }
    }

    private static func isInside(_ path: String) -> Bool {
        !path.hasPrefix("/") && !path.split(separator: "/").contains("..")
    }
}
