import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("An update of a library", .serialized, .requiresPostgres, .requiresCluster, .requiresTools("gcc"))
    struct LibraryUpdateTests {
        @Test("doctor names each process that has the old one, and SIGUSR2 renews agent and proxy")
        func update() throws {
            let cluster = try Arena.makeCluster(nodes: 1, lease: Arena.longLease)
            let node = cluster.nodes[0]
            func install() throws {
                try Tool.run(["gcc", "-shared", "-x", "c", "/dev/null", "-o", node.preloadedLibrary + ".new"])
                try Tool.run(["mv", node.preloadedLibrary + ".new", node.preloadedLibrary])
            }
            func outdated() throws -> Set<Substring> {
                let found = try node.command("doctor", "--json").output
                return Set(
                    found.matches(of: #/([\w-]+) \(process \d+\) still uses[^"]*preloaded.so/#).map(\.1))
            }
            try install()
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let session = try Session(node.entrance, within: Arena.timeout)
            let backend = try session.value("select pg_backend_pid()")
            #expect(try outdated() == [])
            try install()
            #expect(try outdated() == ["matriarchd", "matriarch-proxy", "Postgres"])
            try #require(try node.askForReplacement() == [])
            try cluster.until("the proxy has the new library") {
                try outdated() == ["Postgres"]
            }
            #expect(try session.value("select pg_backend_pid()") == backend)
            try cluster.destroy()
        }
    }
}
