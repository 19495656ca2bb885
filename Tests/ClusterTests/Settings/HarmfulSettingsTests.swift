import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Settings that Postgres parses and can't work with", .requiresCluster) struct HarmfulSettingsTests
    {
        private func expectRefusal(_ words: [String], by node: ClusterNode, saying said: String) throws {
            let outcome = try node.command(["config"] + words)
            #expect(
                outcome.status == 1 && outcome.error.contains(said),
                "\(words): \(outcome.output)\(outcome.error)")
        }

        @Test("What would break TLS, a start, a session or replication is refused at once", .tags(.slow))
        func refused() throws {
            try Arena.trial(on: try Arena.makeCluster(nodes: 2), once: .writable) { cluster, _ in
                let node = try cluster.primary()
                let major = try PostgresInstallation.chosen().major
                let curve = major < 18 ? "ssl_ecdh_curve" : "ssl_groups"
                let old = ["ssl_min_protocol_version=TLSv1", "ssl_max_protocol_version=TLSv1.1"]
                let cases: [([String], String)] = [
                    (["\(curve)=secp384r"], try Arena.unknownCurve),
                    (["\(curve)=secp256k1"], "could connect with TLS"),
                    (["ssl_ciphers=NOSUCH"], "cipher list"),
                    (["ssl_ciphers=AES256-SHA", "ssl_max_protocol_version=TLSv1.2"], "no shared cipher"),
                    (["ssl_max_protocol_version=TLSv1.1"], "protocol version"),
                    (old, "could connect with TLS"),
                    (["ssl_dh_params_file=PG_VERSION"], "DH parameters"),
                    (["ssl_dh_params_file=absent.pem"], "No such file"),
                    (["shared_preload_libraries=\(node.postgresBin)/postgres"], "could not load library"),
                    (["session_preload_libraries=absent"], "\"absent\""),
                    (["local_preload_libraries=auto_explain"], "plugins/auto_explain"),
                    (["dynamic_library_path=/opt"], "must contain $libdir"),
                    (["jit_provider=plpgsql"], "is not a valid JIT provider"),
                    (
                        ["archive_library=auto_explain"],
                        major < 15 ? "unrecognized" : "is not a valid archive module"
                    ),
                    (["huge_pages=on", "shared_buffers=4000GB"], "shared memory"),
                    (["shared_buffers=4000GB"], "shared memory"),
                    (["logging_collector=on", "log_directory=/proc/absent"], "could not open log file"),
                    (["unix_socket_group=absent"], "does not exist"),
                ]
                for (words, said) in cases { try expectRefusal(["set"] + words, by: node, saying: said) }
                try node.order(
                    "config", "set", "\(curve)=secp384r1", "ssl_min_protocol_version=TLSv1.3")

                // The member's own value would count again.
                let file = node.dataDirectory + "/postgresql.conf"
                _ = try Files.append(file, Array("ssl_ciphers = 'NOSUCH'\ninclude 'matriarch.conf'\n".utf8))
                try node.order("config", "set", "ssl_ciphers=HIGH")
                try cluster.until("the member has the value") {
                    try Files.readText(node.dataDirectory + "/matriarch_settings.conf").contains("HIGH")
                }
                try expectRefusal(["reset", "ssl_ciphers"], by: node, saying: "cipher list")

                try node.order("config", "set", "tls=off")
                try expectRefusal(["set", "\(curve)=secp384r"], by: node, saying: Arena.unknownCurve)
            }
        }

        @Test("A library is found by dynamic_library_path")
        func path() throws {
            try Arena.trial { cluster, _ in
                let node = try cluster.primary()
                let path =
                    "dynamic_library_path=$libdir:\(Files.directory(of: try cluster.ownLibrary("mine")))"
                let names = ["dynamic_library_path", "shared_preload_libraries", "session_preload_libraries"]
                defer { _ = try? node.command(["config", "reset"] + names) }
                try node.order("config", "set", path, "shared_preload_libraries=mine")
                try cluster.until("all members have the path") {
                    try cluster.nodes.allSatisfy {
                        try Session($0.database, within: Arena.timeout).value("show dynamic_library_path")
                            != "$libdir"
                    }
                }
                try node.order("config", "set", "session_preload_libraries=mine")
                try expectRefusal(["reset", "dynamic_library_path"], by: node, saying: "\"mine\"")

                let session = try Session(node.database, within: Arena.timeout)
                try session.run("create role loader; alter role loader set session_preload_libraries = mine")
                #expect(try !node.command("doctor").output.contains("mine, which is not installed"))
                try session.run("drop role loader")
            }
        }
    }
}

extension Cluster {
    /// Copies a harmless library to where Postgres does not look by itself.
    ///
    /// - Returns: the path of the copy.
    func ownLibrary(_ name: String) throws -> String {
        let prefix = Files.directory(of: nodes[0].postgresBin)
        let source = ["lib", "lib/postgresql"].map { "\(prefix)/\($0)/auto_explain.so" }.first(
            where: Files.exists)
        let path = "\(directory)/\(name).so"
        try Files.overwrite(path, try Files.readAll(try #require(source), limit: 16 << 20), mode: 0o644)
        return path
    }
}
