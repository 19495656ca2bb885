import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What a joining member lacks", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct JoinerMovingTests {
        @Test("A certificate outside the data directory is named, and awaited", arguments: ["off", "on"])
        func certificate(tls: String) throws {
            let herd = try Arena.makeHerd(nodes: 1, spares: 1, settings: ["tls": tls])
            defer { _ = try? herd.destroy() }
            let (primary, joiner) = (herd.nodes[0], herd.spares[0])
            try herd.start()
            try herd.until(.writable, within: Arena.patience)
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
            try herd.until(named, seenBy: [primary], within: Arena.patience)
            #expect(try primary.order("status").output.contains("own.key"))
            let events = try primary.order("events").output
            #expect(events.contains("nothing is copied yet") && !events.contains("failed"), "\(events)")
            #expect(!Files.exists(joiner.dataDirectory + "/PG_VERSION"))

            let pair = ["own.crt", "own.key"].map { "\(primary.ownVolume)/\($0)" }
            try Tool.run(["cp", "-p"] + pair + [joiner.ownVolume])
            try herd.until(.replica(joiner.name), seenBy: [primary], within: Arena.patience)
        }
    }
}
