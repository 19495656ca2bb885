import TestSupport
import Testing

/// The borders within `Supervision`, which the compiler does not see because it is one module
/// (docs/internals/architecture.md: The core and the features).
@Suite struct BorderTests {
    private static let root = "Sources/Supervision/"
    private static let optionalFeatures = [
        "Backup", "Migration", "Regions", "Security", "Slots", "StandbyClusters", "Upgrade",
    ]

    /// Parts of the names that the model and the interface have for those features.
    private static let featureWords = [
        "upgrad", "demot", "standbycluster", "followssource", "formersource", "sourcesince", "refuseswrites",
        "partner", "backup", "archiv", "isreleased", "cascade", "relay", "zone", "slots", "security",
    ]

    /// The most members of `Node` that may be used outside the folder that declares them.
    private static let sharedLimit = 225

    /// The files directly in `Supervision` connect the core with the features, and count as part of `Core`.
    private static func folder(of file: SourceFile) -> String {
        let parts = file.path.dropFirst(root.count).split(separator: "/")
        return parts.count > 1 ? String(parts[0]) : "Core"
    }

    private static var files: [SourceFile] { SourceFile.swift(in: "Sources/Supervision") }

    /// Returns a sentence for each name of an optional feature in the `core` files.
    private static func crossings(in core: [SourceFile]) -> [String] {
        let declarations = files.filter { optionalFeatures.contains(folder(of: $0)) }.map(Declarations.init)
        let members = Set(declarations.flatMap(\.nodeMembers))
        let types = Set(declarations.flatMap(\.types))
        return core.flatMap { file in
            let names = UsedNames(in: file)
            let found = names.all.filter { name in
                types.contains(name) || members.contains(name) && names.ofNode.contains(name)
                    || featureWords.contains(where: name.lowercased().has)
            }
            return found.sorted().map { "\(file.path) names \($0): ask a question in FeatureAnswers.swift" }
        }
    }

    @Test func theCoreNamesNoOptionalFeature() {
        let core = SourceFile.swift(in: Self.root + "Core") + SourceFile.swift(in: "Sources/Consensus")
        #expect(core.count > 40)
        expectNone(Self.crossings(in: core))
    }

    @Test func aPlantedCrossingIsFound() {
        let planted = SourceFile(
            path: "planted",
            text: """
                extension Node {
                    // A comment may say that an upgrade holds the clients.
                    var mayStart: Bool { mayAdmitClients && !mustInstall && document?.demotion == nil }
                    var kind: UpgradeRequest? { nil }
                }
                """)
        #expect(Self.crossings(in: [planted]).count == 3)
    }

    /// The snapshot is each folder's interface to the others. Prefer a change that does not add to it.
    @Test func theFoldersShareOnlyTheRecordedMembersOfNode() throws {
        let uses = Self.files.map { (folder: Self.folder(of: $0), names: UsedNames(in: $0).ofNode) }
        let declared = Dictionary(grouping: Self.files, by: Self.folder).mapValues { files in
            Set(files.flatMap { Declarations(in: $0).nodeMembers })
        }
        var lines: [String] = []
        for (folder, members) in declared {
            let shared = members.filter { name in
                uses.contains { $0.names.contains(name) && declared[$0.folder]?.contains(name) != true }
            }
            lines += shared.map { "\(folder) \($0)\n" }
        }
        #expect(lines.count > 100)
        #expect(lines.count <= Self.sharedLimit)
        try expectSnapshot(lines.sorted().joined(), at: "Snapshots/shared-members.txt")
    }
}

/// What a file declares for other files, as far as its text tells.
private struct Declarations {
    /// The methods and computed properties of `Node` that are not private.
    var nodeMembers: [String] = []
    var types: [String] = []

    init(in file: SourceFile) {
        var isInNode = false
        for line in file.codeLines {
            let words = line.split { !$0.isLetter && !$0.isNumber }.map(String.init)
            let isPrivate = words.first == "private" || words.first == "fileprivate"
            if line.first?.isLetter == true {
                isInNode = line.hasPrefix("extension Node ") || line.hasPrefix("public struct Node:")
                if !isPrivate, let name = Self.name(after: ["struct", "enum", "class"], in: words) {
                    types.append(name)
                }
            } else if isInNode, !isPrivate, line.hasPrefix("    "), line.dropFirst(4).first != " " {
                let isStored = !line.contains("{") && !words.contains("func") && !words.contains("static")
                if !isStored, let name = Self.name(after: ["func", "var", "let"], in: words) {
                    nodeMembers.append(name)
                }
            }
        }
    }

    private static func name(after keywords: [String], in words: [String]) -> String? {
        words.firstIndex(where: keywords.contains).flatMap { words.dropFirst($0 + 1).first }
    }
}

/// The identifiers in a file's code.
private struct UsedNames {
    var all: Set<String> = []
    /// Those that may be members of `Node`: they stand alone within an extension of `Node`, or follow one of
    /// the names that the code gives a node. Labels and the file's own variables are left out.
    var ofNode: Set<String> = []

    private static let receivers: Set<String> = ["node", "$0", "self", "Node", "next"]

    /// Whether the word between `previous` and `rest` declares a variable or a parameter.
    private static func declares(after previous: String, before rest: Substring) -> Bool {
        if rest.hasPrefix(" in ") || rest == " in" { return true }
        if rest.hasPrefix(": "), rest.dropFirst(2).first?.isUppercase == true { return true }
        return ["let", "var"].contains(previous) && (rest.hasPrefix(" =") || rest.hasPrefix(")"))
    }

    init(in file: SourceFile) {
        var isInNode = false
        var (bare, local) = (Set<String>(), Set<String>())
        for line in file.codeLines {
            if line.first?.isLetter == true {
                isInNode = line.hasPrefix("extension Node ") || line.hasPrefix("public struct Node:")
            }
            let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "$" && $0 != "_" }
            for (index, word) in words.enumerated() {
                let name = String(word)
                all.insert(name)
                let previous = index > 0 ? String(words[index - 1]) : ""
                let rest = line[word.endIndex...]
                if line[..<word.startIndex].last == "." {
                    if Self.receivers.contains(previous) { ofNode.insert(name) }
                } else if Self.declares(after: previous, before: rest) {
                    local.insert(name)
                } else if isInNode, !rest.hasPrefix(":") {
                    bare.insert(name)
                }
            }
        }
        ofNode.formUnion(bare.subtracting(local))
    }
}
