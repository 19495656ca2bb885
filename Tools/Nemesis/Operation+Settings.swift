internal import Lab
internal import Platform

/// Settings, access rules and certificates: good ones, and ones that would harm clients or the next start.
extension Operation {
    private static let goodSettings = [
        "work_mem=8MB", "log_min_duration_statement=5s", "session_preload_libraries=auto_explain",
        "ssl_min_protocol_version=TLSv1.3", "ssl_ecdh_curve=secp384r1", "tls_names=db.example.com",
        "maximum_lag_on_failover=32MB", "shared_preload_libraries=pg_stat_statements", "shared_buffers=96MB",
        "wal_level=logical", "wal_compression=on",
    ]

    private static let badSettings =
        [
            "ssl_ecdh_curve=secp384r", "ssl_ciphers=NONESUCH", "ssl_ca_file=/nonesuch.crt",
            "ssl_crl_file=/nonesuch.crl", "ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.2",
            "session_preload_libraries=nonesuch", "local_preload_libraries=nonesuch",
            "shared_preload_libraries=nonesuch", "work_mem=lots", "nonesuch=on", "timezone=Mars/Olympus",
            "max_connections=2", "default_transaction_read_only=on",
        ] + ((try? Files.readText("/proc/sys/vm/nr_hugepages")) == "0\n" ? ["huge_pages=on"] : [])

    private static func names(of settings: [String]) -> [String] {
        settings.map { setting in String(setting.prefix { $0 != "=" }) }
    }

    static let settings = [
        Operation(name: "setting", mayFollow: true) { admin in
            let settings = Set([admin.draw(goodSettings), admin.draw(goodSettings)]).sorted()
            var steps = [admin.order(["config", "set"] + settings)]
            if admin.chance(0.3) { steps.append(admin.order(["restart", "--rolling"])) }
            if admin.chance(0.3) { steps.append(admin.order(["config", "reset"] + names(of: settings))) }
            return steps.map(\.description).joined(separator: "; ")
        },
        Operation(name: "bad-setting") { admin in
            let settings = admin.draw(badSettings).split(separator: " ").map(String.init)
            let undo = ["config", "reset"] + names(of: settings)
            return "\(admin.order(["config", "set"] + settings, undo: undo))"
        },
    ]

    static let rules = [
        Operation(name: "rules", mayFollow: true) { admin in
            if admin.chance(0.25) { return "\(admin.order(["access", "reset", "--yes"]))" }
            let lines = admin.drawRules()
            return "\(admin.order(try admin.setting(rules: lines))) with \(lines)"
        },
        Operation(name: "bad-rules") { admin in
            let line = admin.draw([
                "host all all 10.0.0.0/33 scram-sha-256", "host all all all scram-sha-265", "host all all",
                "host all all all ldap", "host all all all cert", "host all all all peer",
                "host all @nonesuch all reject", "hostssl all all all scram-sha-256 clientcert=maybe",
            ])
            let words = try admin.setting(rules: admin.drawRules() + [line])
            return "\(admin.order(words, undo: ["access", "reset", "--yes"])) with `\(line)`"
        },
    ]

    static let certificates = [
        Operation(name: "certificate") { admin in
            guard admin.hasOwnCertificate else { return try admin.useOwnCertificate() }
            if admin.chance(0.5) {
                try admin.files.renewCertificate()
                admin.cluster.nodes.forEach(admin.files.reload)
                return admin.unannounced("the certificate is renewed on every member")
            }
            let result = admin.order(["config", "reset"] + names(of: admin.files.certificateSettings))
            if result.isDone { try admin.trustTheAgents() }
            return "\(result)"
        },
        Operation(name: "bad-certificate") { admin in
            let hasExpired = admin.chance(0.5)
            var bad = try admin.files.issue(days: hasExpired ? 0 : 20)
            if !hasExpired { bad.key = try admin.files.issue(days: 20).key }
            let (path, good) = (admin.cluster.directory + "/shared/bad", admin.files.certificateSettings)
            try admin.cluster.machine.write(bad.text, to: path + ".crt")
            try admin.cluster.machine.write(bad.key, to: path + ".key")
            let result = admin.order(
                ["config", "set", "ssl_cert_file=\(path).crt", "ssl_key_file=\(path).key"],
                undo: ["config"] + (admin.hasOwnCertificate ? ["set"] + good : ["reset"] + names(of: good)))
            return (hasExpired ? "one that has expired" : "one with another's key") + ": \(result)"
        },
        Operation(name: "expired-certificate") { admin in
            try admin.spoilCertificate("has expired") { node in
                try admin.files.install(try admin.files.issue(days: 0), on: node)
                admin.files.reload(node)
            }
        },
        Operation(name: "unreadable-key") { admin in
            try admin.spoilCertificate("has a key that Postgres can't read", admin.files.makeKeyUnreadable)
        },
    ]
}

extension Operator {
    /// Rules that let the loads and the new clients in, by their addresses or from anywhere.
    func drawRules() -> [String] {
        let network = desk.eyeAddress.split(separator: ".").prefix(3).joined(separator: ".") + ".0/24"
        let others = [
            "local all postgres peer", "host all all 192.0.2.0/24 reject", "host all nobody all reject",
            "hostnossl all \(Auditor.role) all reject",
        ]
        return others.filter { _ in chance(0.4) } + [
            "host all postgres \(draw(["all", network])) scram-sha-256",
            "\(draw(["host", "hostssl"])) app \(Auditor.role) \(draw(["all", network])) scram-sha-256",
        ]
    }

    /// - Returns: the command that sets these rules.
    func setting(rules: [String]) throws -> [String] {
        let path = cluster.directory + "/shared/rules.conf"
        try cluster.machine.write(rules.joined(separator: "\n") + "\n", to: path)
        return ["access", "set", "--yes", path]
    }

    fileprivate func useOwnCertificate() throws -> String {
        try files.renewCertificate()
        let result = order(["config", "set"] + files.certificateSettings)
        if result.isDone { try trustOwnAuthority() }
        return "\(result)"
    }

    fileprivate func spoilCertificate(_ what: String, _ spoil: (ClusterNode) throws -> Void) throws -> String
    {
        let node = scene.victim()
        let before = hasOwnCertificate ? "" : try useOwnCertificate() + "; "
        let text = "the certificate of \(scene.called(node)) \(what)"
        try spoil(node)
        return before + unannounced(text)
    }
}
