import Platform
import TestSupport
import Testing

@testable import Lab

@Suite(
    "The package as a file", .requiresTools("lintian", "dpkg-deb"),
    .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy"))
struct PackageFileTests {
    @Test(
        "The examples for other programs are ones that these read",
        .requiresTools("haproxy", "nginx", "openssl"))
    func examples() throws {
        let room = try TemporaryDirectory("examples")
        #expect(try Tool.attempt(["haproxy", "-c", "-f", SourceTree.root + "/etc/haproxy.cfg"]).status == 0)
        try Tool.run([
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=herd", "-keyout",
            room.file("key"), "-out", room.file("certificate"),
        ])
        let place = try SourceTree.read(SourceTree.root + "/etc/nginx.conf")
            .replacing(/ssl_certificate .*;/, with: "ssl_certificate \(room.file("certificate"));")
            .replacing(/ssl_certificate_key .*;/, with: "ssl_certificate_key \(room.file("key"));")
        let whole = try room.write("events { }\nhttp {\n\(place)}\n", to: "nginx.conf")
        let words = [
            "nginx", "-t", "-c", whole, "-p", room.path, "-e", "stderr", "-g", "pid \(room.file("pid"));",
        ]
        let verdict = try Tool.attempt(words)
        #expect(verdict.status == 0, "\(verdict.error)")
    }

    @Test(
        "The nemesis of its own package finds the installed programs and injects faults", .requiresRoot,
        .requiresPostgres)
    func nemesis() throws {
        let room = try TemporaryDirectory("nemesis")
        for name in ["matriarch", "matriarch-nemesis"] {
            #expect(!Files.exists(room.file("root/usr/libexec/matriarch/matriarch-nemesis")))
            try Tool.run([
                "dpkg-deb", "-x", try SystemdCluster.package(into: room.path, name: name), room.file("root"),
            ])
        }
        let script = """
            mount -t overlay -o lowerdir=root/usr:/usr overlay /usr
            exec /usr/libexec/matriarch/matriarch-nemesis --minutes 0.01 --seed 1 --only isolate
            """
        let outcome = try Tool.attempt(
            ["unshare", "--mount", "sh", "-ec", script], directory: room.path, within: .seconds(400))
        #expect(outcome.status == 0 && outcome.output.contains("All is well"), "\(outcome)")
    }

    /// That the programs come out the same too is shown by `make reproducible`, which takes minutes.
    @Test("Packed twice it has the same bytes, and lintian finds no error")
    func bytes() throws {
        let directories = try (1...2).map { _ in try TemporaryDirectory("package") }
        let packages = try directories.map { try SystemdCluster.package(into: $0.path) }
        #expect(try Tool.attempt(["cmp"] + packages).status == 0)
        // lintian leaves a file in its TMPDIR.
        let verdict = try Tool.attempt(
            ["lintian", "--fail-on", "error", packages[0]], environment: ["TMPDIR": directories[0].path],
            within: .seconds(300))
        #expect(verdict.status == 0, "\(verdict.output)")
    }
}
