internal import Config
internal import Glibc
internal import Platform
internal import Supervision

/// An operator's pg_hba.conf or pg_ident.conf, flattened into a single UTF-8 text with LF line endings.
/// Include directives and `@file` name lists are replaced by the contents of the files that they refer to.
public struct AccessFile: Hashable, Codable, Sendable {
    /// Maps a run of lines in the flattened text back to their source file. Line `start` of the text is line
    /// `line` of `file`, and the following lines correspond in the same way until the next
    /// `SourceLineMapping`.
    private struct SourceLineMapping: Hashable, Codable {
        let start: Int
        let file: String
        let line: Int
    }

    public private(set) var text = ""
    private var origins: [SourceLineMapping] = []
    private var lineCount = 0
    private var fileCount = 0

    private enum CodingKeys: String, CodingKey {
        case text
        case origins
    }

    /// The maximum nesting depth of included files. Postgres has the same limit.
    private static let deepest = 10
    private static let mostFiles = 256
    private static let tooLarge =
        "the access rules and user name maps may take at most \(AccessPolicy.mostBytes) bytes, "
        + "counting comments and included files"

    /// Reads the file at `path` and all files that it includes, with the permissions of the calling process.
    /// A relative path inside a file is resolved against that file's directory.
    public init(path: String) throws(AccessError) {
        origins = [SourceLineMapping(start: 1, file: path, line: 1)]
        try append(path, depth: 0, namedAt: nil)
    }

    /// Returns `error` with its line number in the flattened text replaced by the operator's original file
    /// name and line number.
    public func locate(_ error: AccessError) -> AccessError {
        var error = error
        guard let line = error.line, let origin = origins.last(where: { $0.start <= line }) else {
            error.file = origins.first?.file
            return error
        }
        (error.file, error.line) = (origin.file, origin.line + line - origin.start)
        return error
    }

    /// The file and line at which a rule or a reference to another file appears.
    private typealias FileLocation = (file: String, line: Int)

    private mutating func append(_ path: String, depth: Int, namedAt: FileLocation?) throws(AccessError) {
        for var line in try lines(of: path, depth: depth, namedAt: namedAt) {
            let here = (file: path, line: line.number)
            if line.fields.count == 2, let keyword = line.fields[0].first?.value,
                ["include", "include_if_exists", "include_dir"].contains(keyword)
            {
                try add(["# \(AccessLine.text(of: line.fields)):"], from: here)
                let target = Self.resolve(line.fields[1][0].value, beside: path)
                for file in try Self.files(keyword, target, namedAt: here) {
                    try append(file, depth: depth + 1, namedAt: here)
                }
            } else if line.fields.joined().contains(where: { $0.file != nil }) {
                for index in line.fields.indices {
                    line.fields[index] = try expand(line.fields[index], depth: depth, at: here)
                }
                // If the line ends with a backslash, a space is appended so that the backslash does not act
                // as a line continuation.
                let whole = AccessLine.text(of: line.fields) + (line.comment.map { "  #" + $0 } ?? "")
                try add([whole + (whole.utf8.last == UInt8(ascii: "\\") ? " " : "")], from: here)
            } else {
                // If the last line of a file ends with a backslash, an empty line is added so that the line
                // does not continue into the next file.
                let isOpen = line.source.last?.utf8.last == UInt8(ascii: "\\")
                try add(line.source + (isOpen ? [""] : []), from: here)
            }
        }
    }

    private mutating func add(_ lines: [String], from place: FileLocation) throws(AccessError) {
        let start = lineCount + 1
        let follows = origins.last.map { $0.file == place.file && $0.line + start - $0.start == place.line }
        if follows != true {
            origins.append(SourceLineMapping(start: start, file: place.file, line: place.line))
        }
        for line in lines { text += line + "\n" }
        lineCount += lines.count
        if text.utf8.count > AccessPolicy.mostBytes {
            throw AccessError(file: place.file, line: place.line, Self.tooLarge)
        }
    }

    private mutating func expand(
        _ words: [AccessFileToken], depth: Int, at place: FileLocation
    ) throws(AccessError) -> [AccessFileToken] {
        var expanded: [AccessFileToken] = []
        for word in words {
            guard let name = word.file else {
                expanded.append(word)
                continue
            }
            let path = Self.resolve(name, beside: place.file)
            if name.dropFirst().contains("@"), !Files.exists(path) {
                throw AccessError(
                    file: place.file, line: place.line,
                    "\(word.name) is a placeholder of initdb's template: use the pg_hba.conf of a real server"
                )
            }
            let before = expanded.count
            for line in try lines(of: path, depth: depth + 1, namedAt: place) {
                expanded += try expand(Array(line.fields.joined()), depth: depth + 1, at: (path, line.number))
            }
            if expanded.count == before, words.count == 1 {
                throw AccessError(file: place.file, line: place.line, "\(path) contains no names")
            }
            if expanded.count > AccessPolicy.mostBytes { throw AccessError(file: path, Self.tooLarge) }
        }
        return expanded
    }

    private static func resolve(_ name: String, beside file: String) -> String {
        name.hasPrefix("/") || !file.contains("/") ? name : Files.directory(of: file) + "/" + name
    }

    private static func files(
        _ keyword: String, _ path: String, namedAt place: FileLocation
    ) throws(AccessError) -> [String] {
        if keyword == "include" { return [path] }
        if keyword == "include_if_exists" { return access(path, F_OK) != 0 && errno == ENOENT ? [] : [path] }
        do {
            return try Files.list(path).filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }
                .sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
                .map { path + "/" + $0 }.filter { !Files.isDirectory($0) }
        } catch {
            throw AccessError(file: place.file, line: place.line, "\(path) can't be read: \(error.reason)")
        }
    }

    private mutating func lines(
        of path: String, depth: Int, namedAt place: FileLocation?
    ) throws(AccessError) -> [AccessLine] {
        func failure(_ reason: String) -> AccessError {
            guard let place else { return AccessError(file: path, reason) }
            return AccessError(file: place.file, line: place.line, "\(path): \(reason)")
        }
        fileCount += 1
        if depth > Self.deepest {
            throw failure("includes may be nested at most \(Self.deepest) levels deep")
        }
        if fileCount > Self.mostFiles { throw failure("at most \(Self.mostFiles) files may be included") }
        let bytes: [UInt8]
        do { bytes = try Files.readAll(path, limit: 4 * AccessPolicy.mostBytes) } catch {
            throw failure(error.code == EFBIG ? Self.tooLarge : "the file can't be read: \(error.reason)")
        }
        let text: String
        do { text = try String(savedFile: bytes) } catch {
            throw AccessError(file: path, line: error.line, "the line \(error.reason)")
        }
        do { return try AccessLine.all(in: text) } catch {
            throw AccessError(file: path, line: error.line, error.reason)
        }
    }
}
