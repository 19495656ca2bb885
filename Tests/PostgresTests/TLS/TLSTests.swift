import Consensus
import Glibc
import Issuing
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// The setting `tls` on real Postgres.
@Suite(.tags(.slowOnPostgres), .requiresPostgres, .requiresTools("openssl")) struct TLSTests {
    @Test func neighbouringStagesReplicateAndOnlyTheLastRefusesAPassword() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.pair(SecurityConfiguration.at(.off))
                let stages = TLSStage.allCases
                for (lower, higher) in zip(stages, stages.dropFirst()) {
                    for (source, standby) in [(higher, lower), (lower, higher), (higher, higher)] {
                        try a.configure(.at(source))
                        try b.configure(.at(standby))
                        try b.reconnect(to: a, .at(standby))
                        #expect(try a.streamsName() == (standby.isUsed ? "/CN=repluser" : nil))
                    }
                    let refusal = b.refusal(by: a, .at(.off))
                    #expect((refusal != nil) == (higher == .required), "\(higher): \(refusal ?? "")")
                }
                #expect(b.refusal(by: a, .at(.off))?.contains("requires a valid client certificate") == true)
                #expect(b.refusal(by: a, .at(.used, key: "other"))?.contains("verify failed") == true)
                try a.configure(.at(.off))
                _ = try waitFor("TLS is off") { try a.sql("show ssl") == "off" ? true : nil }
                #expect(a.report.showsOwnCertificate == nil)
            }
        }
    }

    @Test func aRotationAndARenewalBreakNoStreamAndFormerRootsStillVerify() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let old = SecurityConfiguration.at(.required)
                let (a, b) = try Instance.pair(old)
                let sender = try a.sql("select pid from pg_stat_replication")
                var new = SecurityConfiguration.at(.required, key: "second")
                (new.keys.former, new.keys.isFormerValid) = (["first"], true)
                #expect(b.refusal(by: a, new) == nil, "the standby has the new keys first")
                try a.configure(new)
                #expect(b.refusal(by: a, old) == nil, "the source has them first")
                new.keys.isFormerValid = false
                try a.configure(new)
                #expect(b.refusal(by: a, old) != nil)
                (new.keys.current, new.keys.former) = ("third", ["second", "first"])
                new.tlsNames = ["db.example.com", "fd00::7"]
                try a.configure(new)
                try b.configure(new)
                for key in ["first", "second", "third"] {
                    let root = try a.file(key, ClusterCertificateAuthority(key: key).certificate())
                    for host in ["db.example.com", "localhost", "127.0.0.1"] {
                        #expect(a.loginFailure(as: host, root: root) == nil)
                    }
                    #expect(a.loginFailure(as: "elsewhere", root: root)?.contains("does not match") == true)
                    let server = TLSFiles(a.postgres).server
                    try a.script(
                        "openssl verify -x509_strict -check_ss_sig -purpose sslserver -verify_ip fd00::7 "
                            + "-CAfile \(root) -untrusted \(server) \(server)")
                }

                let files = TLSFiles(a.postgres)
                let stamp = Files.stamp(files.server)
                try a.configure(new)
                #expect(Files.stamp(files.server) == stamp && !a.report.hasDrifted)
                // As the files are a month later.
                let text = try Files.readText(files.settings)
                try Files.replace(files.settings, text.replacing(" \(TLSFiles.period)\n", with: " 1\n"))
                try Files.replace(files.server, "# old\n" + Files.readText(files.server).drop { $0 != "-" })
                let before = try a.script("openssl x509 -noout -serial -in \(files.server)")
                #expect(a.report.hasDrifted)
                try a.configure(new)
                #expect(try a.script("openssl x509 -noout -serial -in \(files.server)") != before)
                #expect(!a.report.hasDrifted)
                #expect(try a.sql("select pid from pg_stat_replication") == sender)
                try b.reconnect(to: a, new)
            }
        }
    }

    @Test func anOperatorsCertificateAndAuthorityWorkBesideTheAgents() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                var security = SecurityConfiguration.at(.required)
                let (a, b) = try Instance.pair(security)
                let room = try a.operatorsFiles()
                #expect(a.report.showsOwnCertificate == false)
                let settings = [
                    "ssl_cert_file": "db.crt", "ssl_key_file": "db.key", "ssl_ca_file": "ca.crt",
                    "ssl_crl_file": "ca.crl",
                ]
                for (name, file) in settings { try a.sql("alter system set \(name) = '\(room)/\(file)'") }
                try a.sql("alter system set ssl = off")
                try a.sql("select pg_reload_conf()")
                _ = try waitFor("the change is noticed") { a.report.hasDrifted ? true : nil }
                try a.configure(security)
                #expect(a.report.showsOwnCertificate == true && !a.report.hasDrifted)
                func login(_ name: String) -> String? {
                    let own = ["sslcert": "\(room)/\(name).crt", "sslkey": "\(room)/\(name).key"]
                    return a.loginFailure(as: "db", root: room + "/ca.crt", own)
                }
                #expect(login("app") == nil)
                #expect(login("gone")?.contains("revoked") == true)
                #expect(b.refusal(by: a, security)?.contains("verify failed") == true)
                security.ownCertificates = [a.member.id]
                try b.reconnect(to: a, security)
                try a.script(
                    "mkdir .postgresql; cp app.crt .postgresql/root.crt; cp ca.crl .postgresql/root.crl")
                #expect(b.refusal(by: a, security) == nil, "the user's own files of libpq play no part")
                try a.script("rm -r .postgresql")

                // A start with a key that is gone, after a reboot.
                try a.script("mv db.key away.key")
                try a.configure(security)
                #expect(login("app") == nil && a.postgres.tlsFindings.count == 1)
                try a.perform(.stop(bound: .seconds(20)))
                try Files.removeTree(TLSFiles(a.postgres).directory)
                try a.arm()
                #expect(try a.perform(.startPrimary(a.configuration(security))).showsOwnCertificate == false)
                try a.script("mv away.key db.key")
                try a.configure(security)
                #expect(login("app") == nil && a.postgres.tlsFindings.isEmpty)

                try a.configure(.at(.off))
                let automatic = try Files.readText(a.postgres.data("postgresql.auto.conf"))
                #expect(automatic.contains("\nssl_ca_file = '\(room)/ca.crt'"))
                #expect(!automatic.contains("matriarch.ssl") && !automatic.contains(TLSFiles.directoryName))
            }
        }
    }

    @Test func postgresqlConfGivesACertificateButDebiansPlaceholderIsNone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let room = try a.operatorsFiles()
                try a.script(
                    """
                    cp db.crt ssl-cert-snakeoil.pem; cp db.crt "data/it's.crt"; mkdir data/conf.d
                    echo "ssl on
                    ssl_cert_file='\(room)/ssl-cert-snakeoil.pem'
                    ssl_key_file='\(room)/db.key'
                    include_dir 'conf.d'" >> data/postgresql.conf
                    """)
                try a.configure(.at(.offered))
                let root = try a.file("root", ClusterCertificateAuthority(key: "first").certificate())
                #expect(a.loginFailure(as: "localhost", root: root) == nil)
                try a.sql("alter system set ssl_cert_file = '\(room)/ssl-cert-snakeoil.pem'")
                try a.sql("alter system set ssl_key_file = '\(room)/db.key'")
                try a.configure(.at(.offered))
                #expect(a.loginFailure(as: "localhost", root: root) == nil)
                for name in ["ssl_cert_file", "ssl_key_file"] { try a.sql("alter system reset \(name)") }
                _ = try a.file("data/conf.d/tls.conf", " SSL_Cert_File = 'it''s.crt' # mine\r\n")
                try a.configure(.at(.offered))
                #expect(a.loginFailure(as: "db", root: room + "/ca.crt") == nil)

                // Postgres keeps its old files while any TLS setting is wrong.
                try a.sql("alter system set ssl_ciphers = 'none of them'")
                let rotated = SecurityConfiguration.at(.offered, key: "second")
                #expect(
                    a.attempt(.configure(a.configuration(rotated))).reason?.contains("not loaded") == true)
                try a.sql("alter system reset ssl_ciphers")
                try a.configure(rotated)
            }
        }
    }

    @Test func settingsWithWhichTLSWouldNotWorkAreRefused() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let room = try a.operatorsFiles()
                try a.script("cp db.key open.key; chmod 644 open.key; mkfifo pipe")
                try a.script(
                    """
                    openssl req -new -key db.key -subj /CN=db |
                        openssl x509 -req -CA ca.crt -CAkey ca.key -days -1 -out old.crt
                    """)
                func trial(_ settings: [String: String], _ tls: TLSChangeCheck = TLSChangeCheck()) -> String {
                    let given = settings.map { PostgresSetting($0, $1.replacing("@", with: room + "/")) }
                    return a.postgres.trial(
                        of: given, reset: [], isQuorum: false, tls: tls, within: .seconds(10)
                    )
                    .refusal ?? "none"
                }
                let own = ["ssl": "on", "ssl_cert_file": "@db.crt", "ssl_key_file": "@db.key"]
                #expect(trial(["ssl": "on"]).contains("needs a usable certificate"))
                #expect(trial(own) == "none")
                let wrong = [
                    ("ssl_cert_file", "@none", "No such file"), ("ssl_cert_file", "@pipe", "regular file"),
                    ("ssl_cert_file", "@ca.crl", "no usable certificate"),
                    ("ssl_cert_file", "@old.crt", "has expired"),
                    ("ssl_key_file", "@app.key", "is not the key of"), ("ssl_key_file", "@open.key", "0600"),
                    ("ssl_ca_file", "@db.key", "no certificate"),
                    ("ssl_crl_file", "@db.crt", "no revocation"),
                ]
                for (name, value, reason) in wrong {
                    #expect(
                        trial(own.merging([name: value]) { $1 }).contains(reason), "\(name) = \(value)")
                }
                #expect(trial(["ssl": "on"], TLSChangeCheck(wanted: true)) == "none")
                try a.configure(.at(.offered))
                #expect(trial(["ssl": "off"]).contains("config set tls=off"))
                let off = TLSChangeCheck(wanted: false, rules: "# mine\n hostssl all all all scram-sha-256\n")
                #expect(trial([:], off).contains("hostssl"))
                #expect(trial(own, off) == "none")
                #expect(trial([:], TLSChangeCheck(wanted: false, rules: "# hostssl\n")) == "none")
            }
        }
    }

    @Test func theAuthorityHasTheSameBytesEverywhere() throws {
        let certificate = try ClusterCertificateAuthority(key: "first").certificate()
        try expectSnapshot(certificate, at: "../Snapshots/authority.crt")
        #expect(try ClusterCertificateAuthority(key: "first", former: ["older"]).certificate() == certificate)
        #expect(try ClusterCertificateAuthority(key: "second").certificate() != certificate)
    }

    @Test func onlyAnotherSourceOrKindOfProofTakesANewStream() {
        let plain = "[s]\nhost=a\npassword=one\n"
        let verified = plain + "sslcert=c\nsslcrl=n\nsslmode=verify-ca\nsslrootcert=r\n"
        let bound =
            "[s]\nhost=a\npassword=two\nchannel_binding=require\nsslcert=c\nsslcrl=n\nsslmode=require\n"
        #expect(WALReceiverGate.identity(of: verified) == WALReceiverGate.identity(of: bound))
        let all = [
            plain, verified, verified.replacing("host=a", with: "host=b"), plain + "sslcert=m\n",
            plain + "sslcert=m\nsslrootcert=r\n",
        ]
        #expect(Set(all.map(WALReceiverGate.identity)).count == all.count)
    }
}

extension SecurityConfiguration {
    fileprivate static func at(_ stage: TLSStage, key: String = "first") -> SecurityConfiguration {
        var security = SecurityConfiguration(key: key)
        security.tls = stage
        return security
    }
}

extension Instance {
    /// A primary and a standby that was cloned from it.
    fileprivate static func pair(_ security: SecurityConfiguration) throws -> (Instance, Instance) {
        let (a, b) = (try Instance("a"), try Instance("b"))
        a.becomeHome()
        try a.found()
        a.slots = [b.member.slotName]
        try a.configure(security)
        var configuration = b.configuration(asPrimary: false, timeline: 1)
        configuration.security = security
        let plan = ClonePlan(
            member: b.member.id, source: b.upstream(a, security),
            systemIdentifier: try #require(a.report.systemIdentifier), configuration: configuration)
        try b.perform(.clone(plan))
        try b.perform(.startStandby(configuration))
        try b.perform(.follow(plan.source))
        try b.awaitStreaming()
        return (a, b)
    }

    /// libpq looks for files in `~/.postgresql`, and this process may not read root's any more.
    fileprivate func becomeHome() { setenv("HOME", directory.path, 1) }

    fileprivate func configuration(_ security: SecurityConfiguration) -> ManagedConfiguration {
        var wanted = configuration(asPrimary: !Files.exists(postgres.standbySignal))
        wanted.security = security
        return wanted
    }

    fileprivate func configure(_ security: SecurityConfiguration) throws {
        try perform(.configure(configuration(security)))
    }

    fileprivate func upstream(_ source: Instance, _ security: SecurityConfiguration) -> Upstream {
        var upstream = upstream(source, timeline: 1)
        let isOwn = security.ownCertificates.contains(source.member.id)
        if security.tls.isUsed { upstream.tls = Upstream.TLS(keys: security.keys, isOwnCertificate: isOwn) }
        return upstream
    }

    fileprivate func reconnect(to source: Instance, _ security: SecurityConfiguration) throws {
        try perform(.freeze)
        _ = try waitFor("the walsender has ended") {
            try source.sql("select count(*) from pg_stat_replication") == "0" ? true : nil
        }
        try perform(.follow(upstream(source, security)))
        try awaitStreaming()
        #expect(report.streamingName == member.copyName)
    }

    /// Why a session of the replication role fails; nil when it does not.
    fileprivate func refusal(by source: Instance, _ security: SecurityConfiguration) -> String? {
        do {
            _ = try upstream(source, security).session(from: postgres, until: Deadline.after(.seconds(20)))
            return nil
        } catch { return error.description }
    }

    /// The name in the certificate of the standby.
    fileprivate func streamsName() throws -> String? {
        try sql("select client_dn from pg_stat_replication join pg_stat_ssl using (pid)")
    }

    /// Logs in as an application with `verify-full`.
    fileprivate func loginFailure(as host: String, root: String, _ more: [String: String] = [:]) -> String? {
        let verifying = [
            "host": host, "hostaddr": "127.0.0.1", "sslmode": "verify-full", "sslrootcert": root,
        ]
        do {
            _ = try openRemote("postgres", Self.credentials.operatorPassword, verifying.merging(more) { $1 })
            return nil
        } catch { return "\(error)" }
    }

    fileprivate func file(_ name: String, _ text: String) throws -> String {
        try Files.replace(directory.file(name), text)
        return directory.file(name)
    }

    @discardableResult
    fileprivate func script(_ text: String) throws -> String {
        let (exit, output, error) = try ChildProcess.run(
            "/bin/sh", ["-ec", "cd \(directory.path)\n\(text)"], until: Deadline.after(.seconds(60)))
        try #require(exit.isSuccess, "\(text): \(output)\(error)")
        return output
    }

    /// An authority with certificates for `db`, `app` and `gone`, and a list that revokes the last.
    ///
    /// - Returns: their directory.
    fileprivate func operatorsFiles() throws -> String {
        becomeHome()
        try script(
            """
            key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
            openssl req -x509 $key -subj /CN=ours -keyout ca.key -out ca.crt
            for name in db app gone; do
                openssl req $key -subj /CN=$name -keyout $name.key |
                    openssl x509 -req -CA ca.crt -CAkey ca.key -out $name.crt
            done
            printf '[ca]\\ndefault_ca=c\\n[c]\\ndatabase=index\\ndefault_md=sha256\\n' > ca.cnf; touch index
            openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key -revoke gone.crt
            openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key -gencrl -crldays 9 -out ca.crl
            """)
        return directory.path
    }
}
