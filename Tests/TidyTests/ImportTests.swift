import TestSupport
import Testing

/// Which target may import which; see docs/internals/architecture.md.
@Suite struct ImportTests {
    private static let systemModules = ["Glibc", "CLinux"]

    private static func imports(of file: SourceFile) -> [String] {
        let statement =
            #/^(?:@\w+\s+)*(?:public |package |internal |private )?import (?:struct |enum |func )?(\w+)/#
        return file.codeLines(with: ["import "]).compactMap { line in
            (try? statement.firstMatch(in: line)).flatMap { $0 }.map { String($0.1) }
        }
    }

    @Test func theDecidingBlockImportsOnlyItself() {
        for (target, may) in PureBlock.imports {
            for file in SourceFile.swift(of: target) {
                let strangers = Self.imports(of: file).filter { !may.contains($0) }
                #expect(strangers == [], "\(file.path) may import \(may) and the standard library")
            }
        }
    }

    /// The relay outlives the agent and is replaced alone; it must not drag the deciding code along.
    @Test func theProxyKnowsNothingOfDeciding() {
        for file in SourceFile.swift(in: "Sources/Proxy") + SourceFile.swift(in: "Sources/matriarch-proxy") {
            let deciding = Self.imports(of: file).filter { ["Consensus", "Supervision"].contains($0) }
            #expect(deciding == [], "\(file.path)")
        }
    }

    /// C libraries are behind one wrapper each, so that their pitfalls are known in one place.
    @Test(arguments: [
        ("CPostgres", ["Postgres", "Lab"]), ("CSystemd", ["Platform"]),
        ("COpenSSL", ["Peers", "Issuing"]), ("CProxyTLS", ["Proxy"]),
        ("CMicroHTTP", ["HTTP"]), ("CYAML", ["Importing"]),
    ])
    func aCLibraryHasItsWrappers(library: String, endpoints: [String]) {
        for file in SourceFile.programs
        where file.code.has(library) && Self.imports(of: file).contains(library) {
            #expect(
                endpoints.contains(file.target), "\(file.path) imports \(library); go through \(endpoints)")
        }
    }

    @Test func thereAreNoOutsidePackages() throws {
        let manifest = try SourceTree.read(SourceTree.root + "/Package.swift")
        #expect(!manifest.contains(".package("))
    }
}
