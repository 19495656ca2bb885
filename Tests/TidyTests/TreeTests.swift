import Glibc
import TestSupport
import Testing

/// Nothing in the tree that nobody uses, and documents that fit it.
@Suite struct TreeTests {
    @Test func everyFileIsUsed() {
        let files = SourceFile.programs
        var filesByWord: [String: Int] = [:]
        for word in files.flatMap(Self.words) { filesByWord[word, default: 0] += 1 }
        for file in files where !file.path.hasSuffix("/main.swift") {
            #expect(!file.path.contains("placeholder"), "\(file.path): remove it")
            let names = Self.declaredNames(in: file)
            guard !names.isEmpty else { continue }
            let isUsed = names.contains { filesByWord[$0, default: 0] > 1 }
            #expect(isUsed, "\(file.path) declares \(names), which no other file names")
        }
    }

    /// Types, functions and rules, also inside extensions: a file is often used without its type being named.
    private static func declaredNames(in file: SourceFile) -> [String] {
        let kinds = ["struct ", "class ", "enum ", "protocol ", "typealias ", "func "]
        let declaration =
            #/\s{0,4}(?:@\S+\s+)*(?:[a-z]+\s+)*(?:struct|class|enum|protocol|typealias|func)\s+(\w+)/#
        let rules = file.codeLines(with: [" = Rule("]).compactMap { $0.firstMatch(of: #/let (\w+)/#)?.1 }
        let others = file.codeLines(with: kinds).compactMap { $0.prefixMatch(of: declaration)?.1 }
        return (rules + others).map(String.init)
    }

    private static func words(of file: SourceFile) -> Set<String> {
        let words = Array(file.code.utf8).split { isalnum(Int32($0)) == 0 && $0 != UInt8(ascii: "_") }
        return Set(words.map { String(decoding: $0, as: UTF8.self) })
    }

    @Test func decisionsHaveOneForm() {
        let decisions = SourceFile.documents.filter { $0.path.hasPrefix("docs/decisions/") }
        #expect(decisions.count > 3)
        for file in decisions {
            let headings = file.textLines.filter { $0.hasPrefix("#") }.map(String.init)
            #expect(headings.first?.hasPrefix("# ") == true, "\(file.path) begins with its title")
            #expect(
                Array(headings.dropFirst()) == ["## Context", "## Decision", "## Consequences"],
                "\(file.path)")
            #expect(file.textLines.count <= 60, "\(file.path): half a page is enough")
        }
    }

    @Test func linksBetweenDocumentsLead() {
        let documents = SourceFile.documents
        let link = #/\]\(([^)\s]+)\)/#
        for file in documents {
            for match in file.text.matches(of: link) where !match.1.contains("://") {
                let problem = Self.problem(with: String(match.1), in: file)
                #expect(problem == nil, "\(file.path): \(match.1): \(problem ?? "")")
            }
        }
    }

    private static func problem(with link: String, in file: SourceFile) -> String? {
        let parts = link.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false).map(
            String.init)
        let folder = SourceTree.directory(of: SourceTree.root + "/" + file.path)
        let path = parts[0].isEmpty ? SourceTree.root + "/" + file.path : folder + "/" + parts[0]
        guard SourceTree.exists(path) else { return "no such file" }
        guard parts.count > 1, let text = try? SourceTree.read(path) else { return nil }
        let anchors = text.split(separator: "\n").filter { $0.hasPrefix("#") }.map { anchor(of: String($0)) }
        return anchors.contains(parts[1]) ? nil : "no such heading"
    }

    /// As the usual renderers make it: small letters, spaces as hyphens, other signs dropped.
    private static func anchor(of heading: String) -> String {
        let title = heading.drop { $0 == "#" || $0 == " " }.lowercased()
        return String(
            title.compactMap { $0 == " " ? "-" : $0.isLetter || $0.isNumber || "-_".contains($0) ? $0 : nil })
    }

    /// A document names a Swift file by the end of its path, with or without folders.
    @Test func swiftFilesThatTheDocumentsNameExist() {
        let below = ["Sources", "Tools", "Tests", "scripts"].flatMap { SourceTree.files(below: $0) }
        let paths = (["Package.swift"] + below).map { "/" + $0 }
        let quoted = #/`([^`\s]+\.swift)`/#
        for file in SourceFile.documents {
            for match in file.text.matches(of: quoted) {
                let name = String(match.1)
                let isThere = paths.contains { $0.hasSuffix("/" + name) }
                #expect(isThere, "\(file.path) names \(name), which is not there")
            }
        }
    }

    @Test func pagesThatTheCodeNamesExist() {
        let page = #/docs\/[\w\/.-]+\.md/#
        for file in SourceFile.programs + SourceFile.swift(in: "Tests") {
            for match in file.textLines(with: "docs/").flatMap({ $0.matches(of: page) })
            where !SourceTree.exists(SourceTree.root + "/" + match.0) {
                Issue.record("\(file.path) names \(match.0), which is not there")
            }
        }
    }

    /// The code says why by citing the protocol's sections by title; a title that is gone explains nothing.
    @Test func citedSectionsOfTheProtocolExist() throws {
        let pages = SourceFile.documents.filter { $0.path.hasPrefix("docs/internals/") }
        let titles = pages.flatMap { page in
            page.textLines.filter { $0.hasPrefix("#") }.map { String($0.drop { $0 == "#" || $0 == " " }) }
        }
        #expect(titles.count > 10)
        let citation = #/\((?:protocol|docs\/internals\/[a-z-]+\.md): ([^);,]+)/#
        let wrapped = #/\n\s*\/\/\/?\s*/#
        for file in SourceFile.programs {
            let citing = SourceFile.lines(with: ["(protocol:", "(docs/internals/"], in: file.text).flatMap {
                file.textLines[$0...].prefix(2)
            }
            for match in citing.joined(separator: "\n").replacing(wrapped, with: " ").matches(of: citation) {
                let title = String(match.1)
                if !titles.contains(title) { Issue.record("\(file.path) cites '\(title)'") }
            }
        }
    }
}
