internal import Config

/// Reads a configuration file and all files that it includes. The syntax is that of postgresql.conf, which
/// repmgr 5 uses too.
struct ConfFile {
    private static let mostFiles = 200

    /// The value of each key. If a key is set more than once, the last value is used.
    private(set) var values: [String: String] = [:]
    private(set) var paths: [String] = []
    private let files: ConfigurationFileAccess

    init(_ path: String, _ files: ConfigurationFileAccess) throws(ImportError) {
        self.files = files
        let main = try lines(try files.text(path), of: path)
        do {
            let all = try SettingLine.flattened(main, of: path) { try read($0) }
            for line in all where line.name != nil { values[line.key] = line.value }
        } catch { throw error as? ImportError ?? ImportError(path, "\(error)") }
    }

    private mutating func lines(_ text: String, of path: String) throws(ImportError) -> [SettingLine] {
        paths.append(path)
        let lines = SettingLine.lines(of: Array(text.utf8))
        guard let index = lines.firstIndex(where: { $0.flaw != nil }) else { return lines }
        let problem =
            switch lines[index].flaw {
            case .noKey, nil: "a setting is expected here: write key='value'"
            case .noValue: "the setting has no value: write key='value'"
            case .openQuote: "the quote is not closed"
            case .rest: "a value with spaces or special characters must be in single quotes"
            }
        throw ImportError(path, line: index + 1, problem)
    }

    private mutating func read(_ include: SettingInclude) throws -> [SettingInclude.File] {
        let (path, line) = include.origin
        return try (include.kind == .directory ? files(in: include.path) : [include.path]).compactMap {
            file in
            guard !include.isTooDeep, paths.count < Self.mostFiles else {
                let limit =
                    "\(SettingInclude.mostDepth) levels of nesting and \(Self.mostFiles) files"
                throw ImportError(
                    path, line: line,
                    "too many includes (the limits are \(limit)): does the file include itself?")
            }
            if let text = try files.textIfThere(file) { return (file, try lines(text, of: file)) }
            if include.kind == .optionalFile { return nil }
            throw ImportError(path, line: line, "this line includes \(file), which does not exist")
        }
    }

    private func files(in directory: String) throws(ImportError) -> [String] {
        switch files.names(directory) {
        case .failure(.missing):
            throw ImportError(directory, "this directory is named in include_dir, but does not exist")
        case .failure(.unreadable(let reason)):
            throw ImportError(directory, "this directory cannot be read: \(reason)")
        case .success(let names): return SettingInclude.files(among: names, in: directory)
        }
    }
}
