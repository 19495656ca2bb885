internal import Config
internal import Platform

/// Reads configuration files as Postgres will after a first clone: those in the data directory from the
/// source, and all others from this machine.
struct FutureSettings {
    let source: Connection
    let dataDirectory: String
    /// The included files and directories that this machine lacks.
    private(set) var missing: [String] = []

    /// The absolute path that a setting's value names, unless that is in the data directory.
    func outside(_ name: String) -> String? {
        let path = Self.resolved(name, in: dataDirectory)
        return inside(path) == nil ? path : nil
    }

    /// The last value of each setting in a file of the data directory, and in what it includes.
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
        return try LinkedSettings.bytes(of: name, at: source).map(SettingLine.lines)
    }

    private mutating func files(in directory: String) throws -> [String] {
        var names: [String] = []
        if let name = inside(directory) {
            names = try LinkedSettings.names(in: name, at: source)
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

    /// Works on the names alone, because the data directory is not there yet.
    private static func resolved(_ name: String, in directory: String) -> String {
        var parts: [Substring] = []
        for part in (name.hasPrefix("/") ? name : "\(directory)/\(name)").split(separator: "/") {
            if part == ".." { _ = parts.popLast() } else if part != "." { parts.append(part) }
        }
        return "/" + parts.joined(separator: "/")
    }
}
