internal import Config
internal import Platform

/// Adds to a base backup the configuration files and certificates that are symbolic links on the source
/// server.
///
/// pg_basebackup skips symbolic links, and Postgres would not start without these files. A file is fetched
/// only if it is inside the data directory and the configuration refers to it.
struct SymlinkedConfigFetcher {
    let source: Connection
    let backup: String

    /// Fetches the files that the backup lacks, and stores them as ordinary files.
    ///
    /// - Returns: the paths of the fetched files, relative to the data directory.
    func fetch() throws -> [String] {
        var fetched = try ["server.crt", "server.key"].flatMap(fetchFile)
        func lines(of path: String) throws -> [SettingLine] {
            // The agent's own settings file is skipped. The files that it includes describe the source
            // member, and were removed from the backup on purpose.
            guard path != ManagedSettings.fileName else { return [] }
            fetched += try fetchFile(path)
            return try Files.isPresent("\(backup)/\(path)") ? SettingLine.all(in: "\(backup)/\(path)") : []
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
        guard try !Files.isPresent(file), let bytes = try Self.bytes(of: path, at: source) else { return [] }
        try Files.makeDirectories(Files.directory(of: file), mode: 0o700)
        try Files.replaceDurably(file, bytes)
        return [path]
    }

    /// Returns the names of the `.conf` files in the directory `path` on the source server.
    static func names(in path: String, at source: Connection) throws -> [String] {
        let question = "select name from pg_ls_dir($1, true, false) name where name ~ '^[^.].*[.]conf$'"
        return try source.query(question, [path], until: .after(.seconds(15))).firstColumn
    }

    /// Returns the content of a file in the source's data directory, or nil if the file is missing or
    /// unreadable.
    static func bytes(of path: String, at source: Connection) throws -> [UInt8]? {
        // A file of size 0 is not opened, because it may be a FIFO, and opening a FIFO would block forever.
        let question = """
            select case size when 0 then ''::bytea
                else pg_read_binary_file($1, 0, \(SettingLine.mostBytes), true) end
            from pg_stat_file($1, true) where not isdir
            """
        do { return try source.bytes(question, [path], until: .after(.seconds(15))) } catch {
            // An SQL error means that the source's Postgres can't read the file. Then the source does not use
            // the file either, so the file is treated as missing.
            if error.state == nil { throw error }
            return nil
        }
    }

    private static func isInside(_ path: String) -> Bool {
        !path.hasPrefix("/") && !path.split(separator: "/").contains("..")
    }
}
