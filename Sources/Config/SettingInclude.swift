/// A line of a settings file that includes other files.
public struct SettingInclude {
    public enum Kind: String {
        case file = "include"
        case optionalFile = "include_if_exists"
        case directory = "include_dir"
    }

    /// An included file, as a reader has found it.
    public typealias File = (path: String, lines: [SettingLine])

    /// As deep as Postgres lets files include each other.
    public static let mostDepth = 10

    public let kind: Kind
    /// The file or directory, beside the including file unless the line names an absolute path.
    public let path: String
    /// The including file, and the number of the line.
    public let origin: (path: String, line: Int)
    /// Nothing that is this deep is followed.
    public let isTooDeep: Bool

    /// Nil for a line that includes nothing.
    public init?(_ line: SettingLine, in file: String, number: Int = 0, depth: Int = 0) {
        guard let kind = line.name.flatMap(Kind.init) else { return nil }
        let beside = line.value.hasPrefix("/") ? nil : file.lastIndex(of: "/").map { file[...$0] }
        (self.kind, path) = (kind, (beside ?? "") + line.value)
        (origin, isTooDeep) = ((file, number), depth >= Self.mostDepth)
    }

    /// The files that Postgres reads of a directory with these names, in its order.
    public static func files(among names: [String], in directory: String) -> [String] {
        names.filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
            .sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }.map { "\(directory)/\($0)" }
    }
}

extension SettingLine {
    /// The lines with what they include in place, in the order in which Postgres reads them.
    ///
    /// - Parameter read: gives the files of an include, and decides what is an error.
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
