// Makes each mistake of scripts/mutants.txt in a copy of the deciding code, all in one build, and tells who notices it.
//
// swift scripts/mutants.swift [WORD IN ITS NAME[|OTHER WORD...]]    SEEDS=1..200 of the simulator are asked last
// ONLY_SCRIPTS=1 asks the scripts alone: the quick way to see that a new one notices what it is for.
import Foundation

struct Mutant {
    var name: String
    var file: String
    var before: String
    var after: String
}

func fail(_ text: String) -> Never {
    FileHandle.standardError.write(Data((text + "\n").utf8))
    exit(1)
}

func readMutants(_ path: String) -> [Mutant] {
    guard let text = try? String(contentsOfFile: path, encoding: .utf8) else { fail("\(path) can't be read") }
    return text.components(separatedBy: "\n\n").compactMap { part in
        let lines = part.split(separator: "\n", omittingEmptySubsequences: true).filter { !$0.hasPrefix("#") }
        if lines.isEmpty { return nil }
        guard let old = lines.firstIndex(where: { $0.hasPrefix("- ") }), old == 2,
            let new = lines.firstIndex(where: { $0.hasPrefix("+ ") })
        else { fail("\(path): '\(lines[0])' is not a name, a file, - and +") }
        return Mutant(
            name: String(lines[0]), file: "Sources/\(lines[1])",
            before: String(lines[old..<new].joined(separator: "\n").dropFirst(2)),
            after: String(lines[new...].joined(separator: "\n").dropFirst(2)))
    }
}

/// The switch that the copy has and the product does not. Each module has its own, which needs no import.
let switchCode = """
    import Glibc

    private let mutant = getenv("MUTANT").flatMap { Int(String(cString: $0)) }

    func isMutant(_ number: Int) -> Bool { mutant == number }

    """

/// Only what decides, and who judges it.
let targets = [
    "Consensus", "Supervision", "Config", "Simulator", "Platform", "CLinux", "CSystemd", "matriarch-simulate",
    "Lab", "CLab", "Nemesis", "CPostgres", "TestSupport", "ConsensusTests", "SupervisionTests",
    "SimulatorTests", "Units",
]

/// Writes the mutated tree; files that stay the same are left alone, so that a second build is short.
func writeTree(_ mutants: [Mutant], to tree: String) throws {
    var files: [String: String] = [:]
    // Some tests compare the code with the manual.
    let folders = ["docs"] + targets.flatMap { ["Sources/\($0)", "Tools/\($0)", "Tests/\($0)"] }
    for folder in folders {
        guard let found = FileManager.default.enumerator(atPath: folder) else { continue }
        for case let name as String in found where !name.hasSuffix(".o") {
            files["\(folder)/\(name)"] = try? String(contentsOfFile: "\(folder)/\(name)", encoding: .utf8)
        }
    }
    files["Package.swift"] =
        try String(contentsOfFile: "Package.swift", encoding: .utf8)
        + "\nlet kept = \(targets)\npackage.targets.removeAll { !kept.contains($0.name) }\n"
    for (index, mutant) in mutants.enumerated() {
        let parts = files[mutant.file]?.components(separatedBy: mutant.before) ?? []
        guard parts.count == 2 else {
            fail(
                "scripts/mutants.txt: '\(mutant.name)': its text is \(max(0, parts.count - 1)) times in \(mutant.file)"
            )
        }
        let after = mutant.after.replacingOccurrences(of: "MUTANT", with: "isMutant(\(index + 1))")
        files[mutant.file] = parts.joined(separator: after)
        let module = mutant.file.split(separator: "/").prefix(2).joined(separator: "/")
        files["\(module)/Mutant.swift"] = switchCode
    }
    for (path, text) in files {
        let place = "\(tree)/\(path)"
        if (try? String(contentsOfFile: place, encoding: .utf8)) == text { continue }
        try FileManager.default.createDirectory(
            atPath: (place as NSString).deletingLastPathComponent, withIntermediateDirectories: true)
        try text.write(toFile: place, atomically: true, encoding: .utf8)
    }
}

let failureMark = " recorded an issue"

/// - Returns: what it wrote, and whether all was well; nil is for one that did not end in time.
func run(_ words: [String], in folder: String, mutant: Int, limit: TimeInterval) throws -> (
    String, isWell: Bool
)? {
    let process = Process()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = words
    process.currentDirectoryURL = URL(fileURLWithPath: folder)
    // A backtracer would outlive a process that is killed while it crashes, and `waitUntilExit` would hang.
    let variables = ["MUTANT": "\(mutant)", "SWIFT_BACKTRACE": "enable=no"]
    process.environment = ProcessInfo.processInfo.environment.merging(variables) { $1 }
    let log = "\(folder)/output.log"
    FileManager.default.createFile(atPath: log, contents: nil)
    let output = FileHandle(forWritingAtPath: log)
    (process.standardOutput, process.standardError) = (output, output)
    try process.run()
    let end = Date() + limit
    func written() -> Data { FileManager.default.contents(atPath: log) ?? Data() }
    // The first failed expectation settles it.
    func hasFailed() -> Bool { written().range(of: Data(failureMark.utf8)) != nil }
    while process.isRunning, Date() < end, !hasFailed() { usleep(100_000) }
    if process.isRunning {
        kill(process.processIdentifier, SIGKILL)
        process.waitUntilExit()
        if !hasFailed() { return nil }
    }
    let text = String(decoding: written(), as: UTF8.self)
    return (text, process.terminationReason == .exit && process.terminationStatus == 0)
}

/// Who is asked, the quickest first.
func stages(_ bundle: String) -> [(name: String, words: [String])] {
    let tests = [bundle, "--testing-library", "swift-testing", "--filter"]
    let seeds = ProcessInfo.processInfo.environment["SEEDS"] ?? "1..200"
    // The mutants of the rules' order list a rule twice, and only a wrong decision may give them away.
    let listings = "theTableIsTheReviewedOne|namesAreUniqueAndSpelledAlike"
    let all = [
        ("scripts", tests + ["ConsensusTests|SupervisionTests", "--skip", listings]),
        ("stories", tests + ["SimulatorTests", "--skip", "SwarmTests|MinimiserTests|ClusterCostTests"]),
        ("seeds \(seeds)", [".build/debug/matriarch-simulate", "--seeds", seeds]),
    ]
    return ProcessInfo.processInfo.environment["ONLY_SCRIPTS"] == nil ? all : [all[0]]
}

/// The first complaint, in a few words.
func complaint(in text: String) -> String {
    let lines = text.split(separator: "\n")
    let line =
        lines.first { $0.contains(failureMark) } ?? lines.first {
            $0.contains("Fatal error")
        }
        ?? lines.first { $0.hasPrefix("seed ") } ?? lines.last ?? "it ended badly"
    return String(line.prefix(150))
}

setvbuf(stdout, nil, _IOLBF, 0)
let all = readMutants("scripts/mutants.txt")
let wanted = (CommandLine.arguments.dropFirst().first ?? "").split(separator: "|")
let tree = FileManager.default.currentDirectoryPath + "/.build/mutants"
try writeTree(all, to: tree)
print("building \(all.count) mutants")
let build = ["../../scripts/tuned", "swift", "build", "--build-tests"]
guard let built = try run(build, in: tree, mutant: 0, limit: 3600), built.isWell else {
    fail("the copy does not build: see \(tree)/output.log")
}
let bundle = "\(tree)/.build/debug/matriarchPackageTests.xctest"
// A run that never ends counts as noticed, so its limit must be far above the time of a sound one.
var limits: [String: TimeInterval] = [:]
for stage in stages(bundle) {
    let began = Date()
    guard let sound = try run(stage.words, in: tree, mutant: 0, limit: 1200), sound.isWell else {
        fail("without any mistake \(stage.name) fail: see \(tree)/output.log")
    }
    limits[stage.name] = 3 * Date().timeIntervalSince(began)
}
var survivors: [String] = []
for (index, mutant) in all.enumerated() {
    guard wanted.isEmpty || wanted.contains(where: { mutant.name.contains($0) }) else { continue }
    var notice: String?
    for stage in stages(bundle) where notice == nil {
        let limit = max(300, limits[stage.name, default: 0])
        let result = try run(stage.words, in: tree, mutant: index + 1, limit: limit)
        if result?.isWell != true {
            notice = "\(stage.name): \(result.map { complaint(in: $0.0) } ?? "never ended")"
        }
    }
    if notice == nil { survivors.append(mutant.name) }
    print("\(notice == nil ? "SURVIVES" : "noticed ") \(mutant.name)\n         \(notice ?? mutant.file)")
}
print("\(survivors.count) survive" + survivors.map { "\n  \($0)" }.joined())
exit(survivors.isEmpty ? 0 : 1)
