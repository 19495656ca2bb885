import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "What a joining member lacks", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct JoinerTests {
        @Test("A certificate outside the data directory is named, and awaited", arguments: ["off", "on"])
        func certificate(tls: String) throws {
            let cluster = try Arena.makeCluster(nodes: 1, spares: 1, settings: ["tls": tls])
            defer { _ = try? cluster.destroy() }
            let (primary, joiner) = (cluster.nodes[0], cluster.spares[0])
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            try Tool.run([
                "sh", "-ec",
                """
                cd \(primary.ownVolume)
                openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db \
                    -keyout own.key -out own.crt
                chown postgres own.*
                sed -i -e '1i ssl = on' -e "1i ssl_cert_file = '\(primary.volume)/own.crt'" \
                    -e "1i ssl_key_file = '\(primary.volume)/own.key'" \
                    \(primary.dataDirectory)/postgresql.conf
                """,
            ])
            try primary.order("restart", primary.name)
            try joiner.start()
            let named = Condition("status names the certificate") {
                $0.member(joiner.name)?.reason?.contains("own.crt (ssl_cert_file)") == true
            }
            try cluster.until(named, seenBy: [primary], within: Arena.timeout)
            #expect(try primary.order("status").output.contains("own.key"))
            let events = try primary.order("events").output
            #expect(events.contains("nothing is copied yet") && !events.contains("failed"), "\(events)")
            #expect(!Files.exists(joiner.dataDirectory + "/PG_VERSION"))

            let pair = ["own.crt", "own.key"].map { "\(primary.ownVolume)/\($0)" }
            try Tool.run(["cp", "-p"] + pair + [joiner.ownVolume])
            try cluster.until(.replica(joiner.name), seenBy: [primary], within: Arena.timeout)
        }
    }
}
