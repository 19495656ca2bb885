import Glibc
import TestSupport

/// One file of the tree, as the tidy tests read it.
struct SourceFile: Sendable, CustomStringConvertible {
    /// Relative to the root.
    let path: String
    let text: String
    /// The text without comments and with empty quotes; lines keep their numbers.
    let code: String
    let codeLines: [Substring]
    let textLines: [Substring]

    var description: String { path }

    /// The indexes of the lines with one of the words. `Regex` takes minutes for the whole tree, so it is
    /// tried only there.
    static func lines(with words: [String], in text: String) -> [Int] {
        text.withCString { start in
            var found: Set<Int> = []
            for word in words {
                var (line, number) = (start, 0)
                while let hit = strstr(line, word) {
                    while let end = strchr(line, 10), end < hit {
                        (line, number) = (UnsafePointer(end) + 1, number + 1)
                    }
                    found.insert(number)
                    guard let end = strchr(hit, 10) else { break }
                    (line, number) = (UnsafePointer(end) + 1, number + 1)
                }
            }
            return found.sorted()
        }
    }

    func textLines(with words: String...) -> [Substring] {
        Self.lines(with: words, in: text).map { textLines[$0] }
    }
    func codeLines(with words: [String]) -> [Substring] {
        Self.lines(with: words, in: code).map { codeLines[$0] }
    }

    init(path: String, text: String) {
        self.path = path
        self.text = text
        code = CodeScanner.code(of: text)
        (codeLines, textLines) = (Self.lines(of: code), Self.lines(of: text))
    }

    private static func lines(of text: String) -> [Substring] {
        text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map(Substring.init)
    }

    /// The folder below Sources, Tools or Tests: the target.
    var target: String { path.split(separator: "/").dropFirst().first.map(String.init) ?? "" }

    /// All Swift files below `folder`.
    static func swift(in folder: String) -> [SourceFile] {
        allSwift.filter { $0.path.hasPrefix(folder + "/") }
    }

    /// The Swift files of the product and of the developers' tools.
    static var programs: [SourceFile] { swift(in: "Sources") + swift(in: "Tools") }

    static func swift(of target: String) -> [SourceFile] { programs.filter { $0.target == target } }

    private static let allSwift = ["Sources", "Tools", "Tests"].flatMap(SourceTree.files)
        .filter { $0.hasSuffix(".swift") }.compactMap(read)

    /// All Markdown files of the tree.
    static let documents: [SourceFile] = {
        let below = ["docs", "benchmarks", "Tests/SimulatorTests"].flatMap { SourceTree.files(below: $0) }
        return (["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"] + below).filter {
            $0.hasSuffix(".md")
        }.compactMap(read)
    }()

    private static func read(_ path: String) -> SourceFile? {
        (try? SourceTree.read(SourceTree.root + "/" + path)).map { SourceFile(path: path, text: $0) }
    }
}

/// A regular expression of which every match contains one of its words.
struct LinePattern {
    private let expression: Regex<AnyRegexOutput>
    private let words: [String]

    init(_ pattern: String) throws {
        expression = try Regex(pattern).wordBoundaryKind(.simple)
        words = pattern.replacing(#/\\./#, with: " ").split { !$0.isLetter && $0 != "!" }.filter {
            $0.count > 1
        }
        .map(String.init)
    }

    /// The numbers of the lines of code that match, counted from 1.
    func lines(in file: SourceFile) -> [Int] {
        SourceFile.lines(with: words, in: file.code).filter { file.codeLines[$0].contains(expression) }.map {
            $0 + 1
        }
    }
}

extension String {
    /// Like `contains`, but byte by byte, which is far faster.
    func has(_ word: String) -> Bool { strstr(self, word) != nil }
}

/// The targets that decide, and what each may import.
enum PureBlock {
    static let imports: [(target: String, may: [String])] = [
        ("Units", []),
        ("Consensus", ["Units"]),
        ("Supervision", ["Config", "Consensus"]),
        ("Config", ["Consensus"]),
        ("Simulator", ["Consensus", "Supervision"]),
    ]

    static var files: [SourceFile] { imports.flatMap { SourceFile.swift(of: $0.target) } }
}

/// Blanks out comments and string literals, keeping newlines and the code inside interpolations.
private struct CodeScanner {
    private enum Context {
        /// With the depth of parentheses when inside an interpolation.
        case code(depth: Int?)
        case string(quotes: Int)
    }

    private let bytes: [UInt8]
    private var position = 0
    private var stack: [Context] = [.code(depth: nil)]
    private var output: [UInt8] = []

    private static let quote = UInt8(ascii: "\"")
    private static let slash = UInt8(ascii: "/")
    private static let newline = UInt8(ascii: "\n")

    static func code(of text: String) -> String {
        var scanner = CodeScanner(bytes: Array(text.utf8))
        scanner.scan()
        return String(decoding: scanner.output, as: UTF8.self)
    }

    private init(bytes: [UInt8]) { self.bytes = bytes }

    private func at(_ offset: Int) -> UInt8 {
        position + offset < bytes.count ? bytes[position + offset] : 0
    }

    private mutating func scan() {
        while position < bytes.count {
            switch stack[stack.count - 1] {
            case .code(let depth): scanCode(depth)
            case .string(let quotes): scanString(quotes)
            }
        }
    }

    private mutating func emit(_ byte: UInt8) {
        output.append(byte)
        position += 1
    }

    private mutating func scanCode(_ depth: Int?) {
        let byte = at(0)
        if byte == Self.quote {
            let quotes = at(1) == Self.quote && at(2) == Self.quote ? 3 : 1
            stack.append(.string(quotes: quotes))
            output.append(Self.quote)
            position += quotes
        } else if byte == Self.slash, at(1) == Self.slash {
            while position < bytes.count, at(0) != Self.newline { position += 1 }
        } else if let depth, byte == UInt8(ascii: ")"), depth == 0 {
            stack.removeLast()
            emit(UInt8(ascii: " "))
        } else {
            if let depth {
                let change = byte == UInt8(ascii: "(") ? 1 : byte == UInt8(ascii: ")") ? -1 : 0
                stack[stack.count - 1] = .code(depth: depth + change)
            }
            emit(byte)
        }
    }

    private mutating func scanString(_ quotes: Int) {
        let byte = at(0)
        if byte == UInt8(ascii: "\\") {
            if at(1) == UInt8(ascii: "(") { stack.append(.code(depth: 0)) }
            position += 2
        } else if byte == Self.quote, quotes == 1 || (at(1) == Self.quote && at(2) == Self.quote) {
            stack.removeLast()
            output.append(Self.quote)
            position += quotes
        } else if byte == Self.newline {
            if quotes == 1 { stack.removeLast() }
            emit(byte)
        } else {
            position += 1
        }
    }
}
