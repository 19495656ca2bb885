import FoundationEssentials
import Glibc
import Platform
import TestSupport
import Testing

@testable import Lab

/// No container engine is needed: `container.sh` does what the Dockerfile says.
@Suite(
    "The container image", .serialized, .requiresRoot, .requiresMachines,
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct ContainerTests {
    @Test("The Dockerfile makes an image that runs a node, survives its agent, and ends it in order")
    func container() throws {
        let claim = try Registry.claim(Machine())
        defer { #expect(throws: Never.self) { try Registry.release(claim) } }
        let port = try #require(try Network(tag: claim.tag, nodes: 1).ports.first)
        let context = claim.directory + "/context"
        for name in ["Dockerfile", "start"] {
            try Tool.run(["install", "-D", "-t", "\(context)/packaging/docker", "\(Manual.docker)/\(name)"])
        }
        _ = try SystemdCluster.package(into: context)
        // As another container left it on the volume.
        try SourceTree.write("first\n", to: claim.directory + "/room/changes/data/node_name")
        let variables = try variables(port, claim)
        let process = try start(context, port, claim, variables)
        func ask(_ question: String) -> String? {
            let words = ["psql", "-h", port.eyeAddress, "-U", "postgres", "-Atc", question]
            let outcome = try? Tool.attempt(words, environment: ["PGPASSWORD": "chosen"])
            return outcome?.status == 0 ? outcome?.output.filter { $0 != "\n" } : nil
        }
        let started = waitUntil("the node answers", within: .seconds(300), every: .milliseconds(500)) {
            ask("select 1") == "1"
        }
        if !started { throw LabError(readText(claim.directory + "/log") ?? "no log") }
        let began = ask("select pg_postmaster_start_time()")
        let first = try SystemdMachine.firstProcess(below: process)
        try expectPlatform(port, first, variables)
        try Tool.run(["nsenter", "-t", first, "-m", "-p", "pkill", "-KILL", "-x", "matriarchd"])
        waitUntil("another agent keeps the primary", within: .seconds(60), every: .milliseconds(500)) {
            ask("create table if not exists t(); select pg_postmaster_start_time()")?.hasSuffix(began ?? "-")
                == true
        }
        try expectShortagesToBeNamed(first, variables)
        #expect(ask("select pg_postmaster_start_time()") == began)
        try Tool.run(["kill", "-TERM", first])
        let exit = process.wait(until: .after(.seconds(120)))
        let log = readText(claim.directory + "/log") ?? ""
        #expect(exit == .status(0), "\(log.suffix(3000))")
    }

    private func expectShortagesToBeNamed(_ first: String, _ variables: [String]) throws {
        let shell = ["nsenter", "-t", first, "-m", "-p", "-r", "env"] + variables + ["bash", "-ec"]
        let loop = ShellShortage(
            resource: .agentMemory, begin: "for i in 1 2; do pkill -KILL -x matriarchd; sleep 3; done",
            end: "true")
        for shortage in ShellShortage.local + [loop] {
            try Tool.run(shell + [shortage.begin])
            waitUntil("\(shortage.resource) is named", within: .seconds(60), every: .seconds(1)) {
                (try? Tool.attempt(shell + [shortage.isNamed(on: "first")]).status) == 0
            }
            try Tool.run(shell + [shortage.end])
        }
    }

    /// What `docker run` is told.
    private func variables(_ port: Network.Port, _ claim: Claim) throws -> [String] {
        let secret = claim.directory + "/secret"
        try Tool.run([BuiltPrograms.path("matriarch"), "secret", "create", "--output", secret])
        return [
            "OPERATOR_PASSWORD=chosen", "REPL_PASSWORD=copied", "FLY_REGION=iad", "PRIMARY_REGION=iad",
            "MATRIARCH_PEERS=\(port.address)", "MATRIARCH_BOOTSTRAP_EXPECT=1",
            "CLUSTER_SECRET=\(try SourceTree.read(secret))",
        ]
    }

    /// What the platform says is heard, its checks are answered, and the data is on its volume.
    private func expectPlatform(_ port: Network.Port, _ first: String, _ variables: [String]) throws {
        func get(_ path: String) throws -> HTTPClient.Answer {
            try HTTPClient.get(path, from: port.eyeAddress, port: 5500, within: .seconds(10))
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
        let password = "/data/state/replication_password"
        let inside = ["nsenter", "-t", first, "-m", "-p", "-r"]
        #expect(try Tool.run(inside + ["cat", password]) == "copied\n")
        try Tool.run(inside + ["test", "-s", "/data/postgres/PG_VERSION"])
        // `docker exec` hands on the same variables, and nothing that the start has made of them.
        let words = inside + ["env"] + variables + ["matriarch", "doctor", "--json"]
        let told = try Tool.attempt(words).output
        let refusals = ["would not start", "would fail at its next start", "trial start of Postgres found"]
        #expect(told.hasPrefix("[") && !refusals.contains { told.contains($0) }, "\(told)")
        let files = try Tool.run(inside + ["ls", "/etc/matriarch/conf.d"])
        #expect(files == "", "what is in there is the user's, who may share it or let nobody write there")
    }

    private func start(
        _ context: String, _ port: Network.Port, _ claim: Claim, _ variables: [String]
    ) throws -> ChildProcess {
        let image = try #require(SystemdCluster.image).get()
        let log = open(claim.directory + "/log", O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
        defer { close(log) }
        let script = "\(SourceTree.directory(of: #filePath))/container.sh"
        let words =
            Network.inside(port.namespace) + [
                "bash", script, image, claim.directory + "/room", context,
                "\(context)/packaging/docker/Dockerfile",
            ] + variables
        return try ChildProcess.spawn(
            executable: try Tool.path(words[0]), arguments: Array(words.dropFirst()),
            environment: Tool.variables([:]), workingDirectory: "/", standardOutput: .descriptor(log),
            standardError: .descriptor(log))
    }
}
