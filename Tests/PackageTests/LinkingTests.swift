import Platform
import TestSupport
import Testing

@testable import Lab

@Suite(
    "One build for several systems", .tags(.installation), .requiresTools("readelf"),
    .requiresPrograms("matriarchd", "matriarch", "matriarch-proxy"))
struct LinkingTests {
    /// The newest symbol versions that both EL9 and Ubuntu 22.04 have.
    private static let newest = [
        "GLIBC": [2, 34], "GLIBCXX": [3, 4, 29], "CXXABI": [1, 3, 13], "GCC": [7, 0, 0],
        "OPENSSL": [3, 0, 0],
        "LIBSYSTEMD": [249],
    ]

    @Test(
        "No program needs a newer library than EL9 and Ubuntu 22.04 have",
        .enabled(
            if: readText("/etc/debian_version")?.hasPrefix("12.") == true, "such a build is made on Debian 12"
        ),
        arguments: ["matriarchd", "matriarch", "matriarch-proxy"])
    func symbolVersions(_ program: String) throws {
        let listing = try Tool.run(["readelf", "--version-info", "--wide", BuiltPrograms.path(program)])
        let needs = listing.matches(of: #/Name: (\w+)_(\S+) /#)
        #expect(needs.contains { $0.1 == "GLIBC" })
        for need in needs {
            let newest = try #require(Self.newest[String(need.1)], "\(program) needs \(need.0)")
            let version = need.2.split(separator: ".").map { Int($0) ?? .max }
            #expect(!newest.lexicographicallyPrecedes(version), "\(program) needs \(need.0)")
        }
    }
}
