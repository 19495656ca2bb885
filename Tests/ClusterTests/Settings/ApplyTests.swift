import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Settings from a file", .serialized, .requiresPostgres, .requiresCluster)
    struct ApplyTests {
        @Test("config apply changes all or nothing, and resets the rest") func apply() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let (node, path) = (
                    cluster.others(than: primary)[0], cluster.directory + "/shared/cluster.conf"
                )
                func export() throws -> String { try node.order("config", "export").output }
                let first = try export()
                func apply(_ more: String, _ flags: String...) throws -> Tool.Outcome {
                    try cluster.machine.write(first + more, to: path)
                    return try node.command(["config", "apply", path] + flags)
                }
                #expect(try apply("", "--json").output.contains(#""changed":false"#))
                let wanted = "work_mem = 9MB\nmax_connections = 120\nsynchronous_mode = quorum_strict\n"
                let preview = try apply(wanted, "--dry-run").output
                #expect(preview.contains("work_mem: not set → '9MB'"), "\(preview)")
                #expect(preview.contains("max_connections: the new value takes effect only after"))
                for mistake in ["jit = perhaps", "work_men = 1MB", "fsync = off", "http_port = 1"] {
                    #expect(try apply(wanted + mistake).status == 1, "\(mistake)")
                }
                let large = (1...18).map { "app.text\($0) = '\(String(repeating: "x", count: 950))'\n" }
                let refused = try apply(large.joined(), "--dry-run")
                #expect(refused.status == 1 && refused.error.contains("may take at most"), "\(refused.error)")
                #expect(try export() == first)

                #expect(try apply(wanted, "--json").output.contains(#""changed":true"#))
                #expect(try apply(wanted, "--json").output.contains(#""changed":false"#))
                #expect(try node.view().synchronous.mode == "quorum_strict")
                try cluster.until("all have it") {
                    try cluster.nodes.allSatisfy { try $0.value("show work_mem") == "9MB" }
                }
                // The standby has not heard of this yet.
                try primary.order("config", "set", "jit=off", "--no-wait")
                #expect(try apply("", "--yes").output.contains("jit: 'off' → not set"))
                #expect(try export() == first)
            }
        }
    }
}
