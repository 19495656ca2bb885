package import Config
internal import Glibc
package import Platform

/// Reads Postgres configuration files from this machine's disk, and follows their include directives.
extension SettingLine {
    static let mostBytes = 16 << 20

    package init(_ name: String, _ value: String) {
        self.init(Array("\(name) = \(value.asSettingValue)".utf8)[...])
    }

    package static func all(in path: String) throws(SystemError) -> [SettingLine] {
        lines(of: try Files.readAll(path, limit: mostBytes))
    }

    /// Returns `lines`, which come from the file at `path`, with each include directive replaced by the lines
    /// of the included files.
    ///
    /// - Parameter read: A function that returns the lines of an included file.
    package static func flattened(
        _ lines: [SettingLine], of path: String,
        read: (String) throws -> [SettingLine] = { try SettingLine.all(in: $0) }
    ) throws -> [SettingLine] {
        try flattened(lines, of: path) { (include: SettingInclude) in
            if include.isTooDeep {
                let limit = "include files may be nested at most \(SettingInclude.mostDepth) levels deep"
                throw PostgresError.refused(include.path, limit)
            }
            return try include.files().map { ($0, try read($0)) }
        }
    }

    /// Returns the final value of each setting in the file at `path` and in the files that it includes.
    /// Unlike `postgres -C`, this function skips the agent's own file, so the result has only the operator's
    /// values. An unreadable file is treated as empty, because Postgres reports that error itself.
    package static func operatorValues(in path: String) -> [String: String] {
        flattened((try? all(in: path)) ?? [], of: path) { (include: SettingInclude) in
            if include.path.hasSuffix("/" + ManagedSettings.fileName) { return [] }
            return ((try? include.files()) ?? []).map { ($0, (try? all(in: $0)) ?? []) }
        }.values
    }
}

extension SettingInclude {
    package func files() throws(SystemError) -> [String] {
        switch kind {
        case .file: [path]
        case .optionalFile: access(path, R_OK) == 0 ? [path] : []
        case .directory: Self.files(among: try Files.list(path), in: path).filter { !Files.isDirectory($0) }
        }
    }
}
