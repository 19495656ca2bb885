internal import Config
internal import Platform

/// Reads the configuration files as the local Postgres will see them after this member's first clone. Files
/// inside the data directory are read from the source server, because the clone will copy them. All other
/// files are read from this machine.
struct PostCloneSettingsReader {
    let source: Connection
    let dataDirectory: String
    /// The paths of the files and directories that the configuration includes but that this machine lacks.
    private(set) var missing: [String] = []

    /// Returns the absolute form of the path `name` from a setting, or nil if the path is inside the data
    /// directory.
    func outside(_ name: String) -> String? {
        let path = Self.resolved(name, in: dataDirectory)
        return inside(path) == nil ? path : nil
    }

    /// Returns the last value of each setting in the configuration file `name` and in the files that it
    /// includes. `name` is relative to the data directory.
    mutating func values(in name: String) throws -> [String: String] {
        let path = Self.resolved(name, in: dataDirectory)
        return try SettingLine.flattened(try lines(of: path) ?? [], of: path) { (include: SettingInclude) in
            try files(of: include)
        }.values
    }

    private mutating func files(of include: SettingInclude) throws -> [SettingInclude.File] {
        let target = Self.resolved(include.path, in: "/")
        return try (include.kind == .directory ? files(in: target) : [target]).compactMap { path in
            guard inside(path) != ManagedSettings.fileName else { return nil }
            if let lines = try lines(of: path) { return (path, lines) }
            if inside(path) == nil, include.kind != .optionalFile { missing.append(path) }
            return nil
        }
    }

    private func lines(of path: String) throws -> [SettingLine]? {
        guard let name = inside(path) else { return try? SettingLine.all(in: path) }
        return try SymlinkedConfigFetcher.bytes(of: name, at: source).map(SettingLine.lines)
    }

    private mutating func files(in directory: String) throws -> [String] {
        var names: [String] = []
        if let name = inside(directory) {
            names = try SymlinkedConfigFetcher.names(in: name, at: source)
        } else {
            do { names = try Files.list(directory) } catch { missing.append(directory + "/") }
        }
        return SettingInclude.files(among: names, in: directory).filter { !Files.isDirectory($0) }
    }

    private func inside(_ path: String) -> String? {
        let own = Self.resolved(dataDirectory, in: "/")
        if path == own { return "." }
        return path.hasPrefix(own + "/") ? String(path.dropFirst(own.count + 1)) : nil
    }

    /// Returns the absolute path of `name`, with `.` and `..` resolved. The file system is not consulted,
    /// because the data directory does not exist yet.
    private static func resolved(_ name: String, in directory: String) -> String {
        var parts: [Substring] = []
        for part in (name.hasPrefix("/") ? name : "\(directory)/\(name)").split(separator: "/") {
            if part == ".." { _ = parts.popLast() } else if part != "." { parts.append(part) }
        }
        return "/" + parts.joined(separator: "/")
    }
}
