internal import Platform

/// Reads configuration files as Postgres will after a first clone: those in the data directory from the
/// source, and all others from this machine.
struct FutureSettings {
    let source: Session
    let dataDirectory: String
    /// The beginnings of the names that are of interest.
    let prefixes: [String]

    var values: [String: String] = [:]
    /// The included files and directories that this machine lacks.
    private(set) var missing: [String] = []

    private static let mostBytes = 16 << 20
    /// As deep as Postgres lets files include each other.
    private static let mostDepth = 10

    /// The absolute path that a setting's value names, unless that is in the data directory.
    func outside(_ name: String) -> String? {
        let path = Self.resolved(name, in: dataDirectory)
        return inside(path) == nil ? path : nil
    }

    /// - Returns: whether the file is there, or is none of this machine's business.
    @discardableResult
    mutating func read(_ name: String, in directory: String? = nil, depth: Int = 0) throws -> Bool {
        let path = Self.resolved(name, in: directory ?? dataDirectory)
        guard depth <= Self.mostDepth, inside(path) != ManagedSettings.fileName else { return true }
        guard let bytes = try bytes(of: path) else { return inside(path) != nil }
        let beside = Files.directory(of: path)
        for line in bytes.split(separator: UInt8(ascii: "\n")) {
            guard let (key, value) = SettingsText.assignment(in: line, prefixes: prefixes + ["include"])
            else {
                continue
            }
            let target = Self.resolved(value, in: beside)
            switch key {
            case "include_if_exists": try read(target, depth: depth + 1)
            case "include": if try !read(target, depth: depth + 1) { missing.append(target) }
            case "include_dir":
                for name in try names(in: target) where try !read(name, in: target, depth: depth + 1) {
                    missing.append("\(target)/\(name)")
                }
            default: values[key] = value
            }
        }
        return true
    }

    private func bytes(of path: String) throws -> [UInt8]? {
        guard let name = inside(path) else { return try? Files.readAll(path, limit: Self.mostBytes) }
        return try LinkedSettings.bytes(of: name, at: source)
    }

    private mutating func names(in directory: String) throws -> [String] {
        var names: [String] = []
        if let name = inside(directory) {
            names = try LinkedSettings.settingsFiles(in: name, at: source)
        } else {
            do { names = try Files.list(directory) } catch { missing.append(directory + "/") }
        }
        return names.filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
            .filter { !Files.isDirectory("\(directory)/\($0)") }.sorted()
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
