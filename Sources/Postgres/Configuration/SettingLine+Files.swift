package import Config
internal import Glibc
package import Platform

/// Postgres' configuration files on this machine.
extension SettingLine {
    static let mostBytes = 16 << 20

    package init(_ name: String, _ value: String) {
        self.init(Array("\(name) = \(value.asSettingValue.replacing(scalar: "\n", with: "\\n"))".utf8)[...])
    }

    package static func all(in path: String) throws(SystemError) -> [SettingLine] {
        lines(of: try Files.readAll(path, limit: mostBytes))
    }

    /// The lines with what they include in place.
    ///
    /// - Parameter read: gives the lines of an included file.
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

    /// The last value of each setting in a file and in what it includes, without the agent's own file, whose
    /// values `postgres -C` would show. What can't be read counts as empty: Postgres reports that.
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
