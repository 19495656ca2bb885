internal import Config

/// Reads a file in the syntax that repmgr 5 shares with postgresql.conf, and the files that it includes.
struct ConfFile {
    private static let mostDepth = 10
    private static let mostFiles = 200

    /// The last value of each key.
    private(set) var values: [String: String] = [:]
    private(set) var paths: [String] = []
    private let files: ConfigurationFiles

    init(_ path: String, _ files: ConfigurationFiles) throws(ImportError) {
        self.files = files
        try read(try files.text(path), of: path, depth: 0)
    }

    private mutating func read(_ text: String, of path: String, depth: Int) throws(ImportError) {
        paths.append(path)
        let lines = Array(text.utf8).split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        for (index, bytes) in lines.enumerated() {
            var line = Line(path: path, number: index + 1, rest: bytes)
            guard let (key, value) = try line.assignment() else { continue }
            guard ["include", "include_if_exists", "include_dir"].contains(key.lowercased()) else {
                values[key] = value
                continue
            }
            let beside = path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
            let target = value.hasPrefix("/") ? value : beside + value
            for file in key.lowercased() == "include_dir" ? try names(in: target) : [target] {
                guard depth < Self.mostDepth, paths.count < Self.mostFiles else {
                    let limit = "more than \(Self.mostDepth) deep, or more than \(Self.mostFiles) files"
                    throw ImportError(path, line: line.number, "includes \(limit): does it include itself?")
                }
                if let text = try files.textIfThere(file) {
                    try read(text, of: file, depth: depth + 1)
                } else if key.lowercased() != "include_if_exists" {
                    throw ImportError(path, line: line.number, "includes \(file), which is not there")
                }
            }
        }
    }

    private func names(in directory: String) throws(ImportError) -> [String] {
        switch files.names(directory) {
        case .failure(.missing): throw ImportError(directory, "is included, but there is no such directory")
        case .failure(.unreadable(let reason)): throw ImportError(directory, "cannot be read: \(reason)")
        case .success(let names):
            return names.filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }.sorted()
                .map { "\(directory)/\($0)" }
        }
    }
}

private struct Line {
    let path: String
    let number: Int
    var rest: ArraySlice<UInt8>

    private static let quote = UInt8(ascii: "'")

    /// - Returns: nil for an empty line or a comment.
    mutating func assignment() throws(ImportError) -> (key: String, value: String)? {
        if isAtEnd() { return nil }
        let key = word(with: "_.")
        guard !key.isEmpty else { throw error("a setting is expected here: write key='value'") }
        if !isAtEnd(), rest.first == UInt8(ascii: "=") { rest.removeFirst() }
        if isAtEnd() { throw error("the setting has no value: write key='value'") }
        // repmgr 4 took paths without quotes, and such files are still about.
        let value = rest.first == Self.quote ? try quoted() : word(with: "_.-+:/")
        guard isAtEnd() else { throw error("a value with spaces or signs must stand in single quotes") }
        return (key, value)
    }

    /// Skips spaces.
    private mutating func isAtEnd() -> Bool {
        rest = rest.drop { " \t\r".utf8.contains($0) }
        return rest.isEmpty || rest.first == UInt8(ascii: "#")
    }

    private mutating func word(with signs: String) -> String {
        let word = rest.prefix { byte in
            let character = Character(Unicode.Scalar(byte))
            return byte > 127 || character.isLetter || character.isNumber || signs.utf8.contains(byte)
        }
        rest = rest.dropFirst(word.count)
        return String(decoding: word, as: UTF8.self)
    }

    private mutating func quoted() throws(ImportError) -> String {
        var value: [UInt8] = []
        rest.removeFirst()
        while let byte = rest.popFirst() {
            switch byte {
            case Self.quote where rest.first != Self.quote: return String(decoding: value, as: UTF8.self)
            case Self.quote: value.append(rest.removeFirst())
            case UInt8(ascii: "\\"): value += escaped()
            default: value.append(byte)
            }
        }
        throw error("the quote is not closed")
    }

    private mutating func escaped() -> [UInt8] {
        let octal = rest.prefix(3).prefix { "01234567".utf8.contains($0) }
        if let number = Int(String(decoding: octal, as: UTF8.self), radix: 8) {
            rest = rest.dropFirst(octal.count)
            return [UInt8(truncatingIfNeeded: number)]
        }
        guard let byte = rest.popFirst() else { return [] }
        return [zip("bfnrt".utf8, [UInt8]([8, 12, 10, 13, 9])).first { $0.0 == byte }?.1 ?? byte]
    }

    private func error(_ problem: String) -> ImportError { ImportError(path, line: number, problem) }
}
