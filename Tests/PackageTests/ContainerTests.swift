import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab

@Suite(
    "The container image", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct ContainerTests {
    @Test("The Dockerfile makes an image that runs a node, survives its agent, and ends it in order")
    func container() throws {
        let claim = try Registry.claim(Machine())
        defer { #expect(throws: Never.self) { try Registry.release(claim) } }
        let port = try #require(try Network(tag: claim.tag, nodes: 1).ports.first)
        try Container.prepareContext(in: claim)
        // As another container left it on the volume.
        try SourceTree.write("first\n", to: claim.directory + "/second/changes/data/node_name")
        let variables = [
            "OPERATOR_PASSWORD=chosen", "REPL_PASSWORD=copied", "FLY_REGION=iad", "PRIMARY_REGION=iad",
            "MATRIARCH_PEERS=\(port.address)", "MATRIARCH_BOOTSTRAP_EXPECT=1",
        ]
        let container = try Container("second", port: port, claim: claim, variables: variables)
        defer { container.remove() }
        func ask(_ question: String) -> String? {
            let words = ["psql", "-h", port.eyeAddress, "-U", "postgres", "-Atc", question]
            let outcome = try? Tool.attempt(words, environment: ["PGPASSWORD": "chosen"])
            return outcome?.status == 0 ? outcome?.output.filter { $0 != "\n" } : nil
        }
        let started = waitUntil("the node answers", within: .seconds(300), every: .milliseconds(500)) {
            ask("select 1") == "1"
        }
        if !started { throw LabError(container.log) }
        let began = ask("select pg_postmaster_start_time()")
        try expectPlatform(container)
        try container.type("pkill -KILL -x matriarchd")
        waitUntil("another agent keeps the primary", within: .seconds(60), every: .milliseconds(500)) {
            ask("create table if not exists t(); select pg_postmaster_start_time()")?.hasSuffix(began ?? "-")
                == true
        }
        try Tool.run(["kill", "-TERM", try container.firstProcess])
        let exit = container.process.wait(until: .after(.seconds(120)))
        #expect(exit == .status(0), "\(container.log.suffix(3000))")
    }

    /// What the platform says is heard, its checks are answered, and the data is on its volume.
    private func expectPlatform(_ container: Container) throws {
        func get(_ path: String) throws -> HTTPClient.Answer {
            try HTTPClient.get(path, from: container.port.eyeAddress, port: 5500, within: .seconds(10))
        }
        let checks = try SourceTree.read(Manual.docker + "/fly.toml").matches(
            of: /path = "(\/flycheck\/\w+)"/)
        #expect(checks.count == 3)
        for check in checks {
            // This machine may be too busy for its own check of the machine, and says so then.
            let good: Set = check.1.hasSuffix("vm") ? [200, 500] : [200]
            waitUntil("\(check.1) is answered", every: .milliseconds(300)) {
                (try? get(String(check.1)).status).map(good.contains) == true
            }
        }
        let status = try get("/status").body
        #expect(status.contains(#""primary_region":"iad""#) && status.contains(#""region":"iad""#))
        #expect(status.contains(#""name":"first""#), "\(status)")
        #expect(try container.type("cat /data/state/replication_password") == "copied\n")
        try container.type("test -s /data/postgres/PG_VERSION")
        let told = try container.attempt("matriarch doctor --json").output
        let refusals = ["would not start", "would fail at its next start", "trial start of Postgres found"]
        #expect(told.hasPrefix("[") && !refusals.contains { told.contains($0) }, "\(told)")
        let files = try container.type("ls /etc/matriarch/conf.d")
        #expect(files == "", "what is in there is the user's, who may share it or let nobody write there")
    }
}
