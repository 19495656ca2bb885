/// An `include`, `include_if_exists` or `include_dir` directive in a file with the syntax of postgresql.conf.
public struct SettingInclude {
    public enum Kind: String {
        case file = "include"
        case optionalFile = "include_if_exists"
        case directory = "include_dir"
    }

    /// The path and the parsed lines of an included file.
    public typealias File = (path: String, lines: [SettingLine])

    /// The maximum nesting depth of includes, which is the same as in Postgres.
    public static let mostDepth = 10

    public let kind: Kind
    /// The path of the included file or directory. A relative path in the directive is resolved against the
    /// directory of the including file.
    public let path: String
    /// The path of the including file, and the line number of the directive.
    public let origin: (path: String, line: Int)
    /// Whether the directive is nested `mostDepth` or more levels deep, in which case its files are not
    /// included.
    public let isTooDeep: Bool

    /// Parses `line`, which is in the file at the path `file`. Returns nil if the line is not an include
    /// directive.
    public init?(_ line: SettingLine, in file: String, number: Int = 0, depth: Int = 0) {
        guard let kind = line.name.flatMap(Kind.init) else { return nil }
        let beside = line.value.hasPrefix("/") ? nil : file.lastIndex(of: "/").map { file[...$0] }
        (self.kind, path) = (kind, (beside ?? "") + line.value)
        (origin, isTooDeep) = ((file, number), depth >= Self.mostDepth)
    }

    /// Returns the paths of the files that Postgres reads for `include_dir`, in the order in which it reads
    /// them. `names` lists the entries of `directory`.
    public static func files(among names: [String], in directory: String) -> [String] {
        names.filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
            .sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }.map { "\(directory)/\($0)" }
    }
}

extension SettingLine {
    /// Returns `lines` with all includes expanded, in the order in which Postgres reads them. Each include
    /// directive is commented out and followed by the lines that it includes.
    ///
    /// - Parameter read: Reads the files of one directive. It decides whether a missing or unreadable file is
    ///   an error.
    public static func flattened(
        _ lines: [SettingLine], of path: String, depth: Int = 0,
        by read: (SettingInclude) throws -> [SettingInclude.File]
    ) rethrows -> [SettingLine] {
        var all: [SettingLine] = []
        for (index, line) in lines.enumerated() {
            guard let include = SettingInclude(line, in: path, number: index + 1, depth: depth) else {
                all.append(line)
                continue
            }
            all.append(line.commentedOut)
            for file in try read(include) where !include.isTooDeep {
                all.append(SettingLine(comment: "From \(file.path):"))
                all += try flattened(file.lines, of: file.path, depth: depth + 1, by: read)
                all.append(SettingLine(comment: "End of \(file.path)."))
            }
        }
        return all
    }
}
