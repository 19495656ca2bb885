internal import Glibc
internal import Platform

/// A line of one of Postgres' configuration files. Its bytes are kept, since they may be in any encoding.
struct SettingLine {
    let bytes: [UInt8]
    /// In lower case; nil for a comment or an empty line.
    let name: String?
    let value: String

    /// As deep as Postgres lets files include each other.
    private static let mostDepth = 10
    private static let mostBytes = 16 << 20
    private static let newline = UInt8(ascii: "\n")

    init(_ name: String, _ value: String) {
        self.init(Array("\(name) = \(value.asSettingValue.replacing("\n", with: "\\n"))".utf8)[...])
    }

    init(comment: String) { self.init(Array("# \(comment.replacing("\n", with: " "))".utf8)[...]) }

    init(_ line: ArraySlice<UInt8>) {
        func isSpace(_ byte: UInt8) -> Bool { byte <= UInt8(ascii: " ") }
        let (equals, hash) = (UInt8(ascii: "="), UInt8(ascii: "#"))
        bytes = Array(line)
        var rest = line.drop(while: isSpace)
        let word = rest.prefix { !isSpace($0) && ![equals, Self.quote, hash].contains($0) }
        name = word.isEmpty ? nil : String(decoding: word, as: UTF8.self).lowercased()
        rest = rest.dropFirst(word.count).drop { isSpace($0) || $0 == equals }
        let text =
            rest.first == Self.quote
            ? Self.unquoted(rest.dropFirst()) : Array(rest.prefix { !isSpace($0) && $0 != hash })
        value = String(decoding: text, as: UTF8.self)
    }

    private static let quote = UInt8(ascii: "'")
    private static let escapes = Dictionary(
        uniqueKeysWithValues: zip("bfnrt".utf8, [8, 12, 10, 13, 9] as [UInt8]))

    private static func unquoted(_ text: ArraySlice<UInt8>) -> [UInt8] {
        var (rest, value) = (text, [UInt8]())
        while let byte = rest.popFirst() {
            if byte == quote {
                guard rest.popFirst() == quote else { break }
                value.append(quote)
            } else if byte == UInt8(ascii: "\\") {
                let octal = rest.prefix(3).prefix { "01234567".utf8.contains($0) }
                let number = octal.reduce(UInt8(0)) { $0 &* 8 &+ ($1 - UInt8(ascii: "0")) }
                value.append(octal.isEmpty ? rest.first.map { escapes[$0] ?? $0 } ?? byte : number)
                rest = rest.dropFirst(max(1, octal.count))
            } else {
                value.append(byte)
            }
        }
        return value
    }

    var commentedOut: SettingLine { SettingLine(([UInt8(ascii: "#")] + bytes)[...]) }

    static func text(of lines: [SettingLine]) -> [UInt8] { lines.flatMap { $0.bytes + [newline] } }

    static func all(in path: String) throws(SystemError) -> [SettingLine] {
        var bytes = try Files.readAll(path, limit: mostBytes)
        if bytes.isEmpty { return [] }
        if bytes.last == newline { bytes.removeLast() }
        return bytes.split(separator: newline, omittingEmptySubsequences: false).map { SettingLine($0) }
    }

    /// The lines with what they include in place, in the order in which Postgres reads them.
    ///
    /// - Parameters:
    ///   - path: the file that relative names are resolved against.
    ///   - read: gives the lines of an included file.
    static func flattened(
        _ lines: [SettingLine], of path: String, depth: Int = 0,
        read: (String) throws -> [SettingLine] = { try SettingLine.all(in: $0) }
    ) throws -> [SettingLine] {
        guard depth <= mostDepth else {
            throw PostgresError.refused(path, "files may include each other at most \(mostDepth) deep")
        }
        return try lines.flatMap { line -> [SettingLine] in
            guard let files = try line.includedFiles(beside: path) else { return [line] }
            return try [line.commentedOut]
                + files.flatMap { file in
                    try [SettingLine(comment: "From \(file):")]
                        + flattened(read(file), of: file, depth: depth + 1, read: read)
                        + [SettingLine(comment: "End of \(file).")]
                }
        }
    }

    /// Nil for a line that is no include.
    func includedFiles(beside path: String) throws(SystemError) -> [String]? {
        let place = value.hasPrefix("/") ? value : "\(Files.directory(of: path))/\(value)"
        switch name {
        case "include": return [place]
        case "include_if_exists": return access(place, R_OK) == 0 ? [place] : []
        case "include_dir":
            return try Files.list(place).filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
                .sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
                .map { "\(place)/\($0)" }.filter { !Files.isDirectory($0) }
        default: return nil
        }
    }
}

extension [SettingLine] {
    func commentingOut(_ keys: Set<String>) -> [SettingLine] {
        map { $0.name.map(keys.contains) == true ? $0.commentedOut : $0 }
    }

    /// The last value of each setting.
    var values: [String: String] {
        Dictionary(compactMap { line in line.name.map { ($0, line.value) } }) { $1 }
    }
}
