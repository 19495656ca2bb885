import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

/// The cluster's access rules, with real logins (docs/internals/access.md).
@Suite(.serialized) struct AccessTests {
    private static func server() throws -> Instance {
        let server = try Instance("a")
        try server.found()
        for statement in [
            "create role staff", "create role team in role staff",
            "create role ann login password 'a' in role team",
            "create role bob login password 'b'",
            // The md5 verifier of the password "o".
            "do $$ begin execute format('create role old login password %L', 'md5' || md5('oold')); end $$",
        ] { try server.sql(statement) }
        return server
    }

    @Test(.requiresPostgres, .requiresTools("openssl")) func eachMethodLetsInItsOwnAndNobodyElse() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                try a.offerTLS(trusting: "Ann")
                let policy = try a.enforce(
                    """
                    local all bob peer map=people
                    hostssl all ann all cert map=people
                    host template1 all all reject
                    host all old 127.0.0.0/8 md5
                    hostnossl all bob samehost scram-sha-256
                    """, ident: "people \(CurrentUser.name) bob\npeople /^A ann\n")
                #expect(a.refusal(of: "bob", "b") == "" && a.refusal(of: "old", "o") == "")
                #expect(a.refusal(of: "bob", "x").contains("password authentication failed"))
                #expect(a.refusal(of: "old", "x").contains("password authentication failed"))
                #expect(a.refusal(of: "bob", "b", ["dbname": "template1"]).contains("rejects connection"))
                #expect(a.refusal(of: "bob", "b", ["sslmode": "require"]).contains("no pg_hba.conf entry"))
                #expect(a.refusal(of: "ann", "a").contains("no pg_hba.conf entry"))
                #expect(a.refusal(of: "ann", "a", ["sslmode": "require"]).contains("client certificate"))
                let files = [
                    "sslcert": a.postgres.data("client.crt"), "sslkey": a.postgres.data("client.key"),
                ]
                #expect(a.refusal(of: "ann", "", files.merging(["sslmode": "require"]) { $1 }) == "")
                let socket = ["host": a.postgres.socketDirectory]
                #expect(a.refusal(of: "bob", "", socket) == "" && a.refusal(of: "ann", "a", socket) != "")
                for (user, address, tls, line) in [
                    ("ann", "::1", true, 2), ("ann", "::1", false, nil),
                    ("bob", "::ffff:127.0.0.1", false, 5),
                    ("bob", "127.0.0.1", true, nil), ("bob", "local", false, 1),
                ] as [(String, String, Bool, Int?)] {
                    let question = AccessCheckRequest(user: user, database: "x", address: address, tls: tls)
                    #expect(try a.postgres.decision(on: try #require(question), policy).line == line)
                }

                try a.sql("alter system set ssl = off")
                try a.enforce("host all all all md5")
                try a.perform(.configure(a.configuration(with: policy)))
                #expect(
                    a.postgres.accessFindings(within: .seconds(20)).contains {
                        $0.text.contains("ssl is off")
                    })
                #expect(a.postgres.trial(of: policy, isPooled: false).refusal?.line == 2)
                #expect(a.refusal(of: "ann", "a") != "" && a.refusal(of: "bob", "b") == "")
            }
        }
    }

    @Test(.requiresPostgres, .requiresTools("slapd")) func ldapDecidesAndItsPasswordStaysHidden() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, ldap) = (try AccessTests.server(), try LDAPServer())
                let rule =
                    "host all all all ldap ldapserver=127.0.0.1 ldapport=\(ldap.port) ldapbasedn=\"o=test\" "
                    + "ldapsearchattribute=cn ldapbinddn=\"cn=search,o=test\" ldapbindpasswd=\"s3cret word\""
                let policy = try AccessPolicy.checked(rules: rule, ident: "")
                if let refusal = a.postgres.trial(of: policy, isPooled: false).refusal {
                    // Some of conda-forge's builds have no LDAP.
                    #expect(refusal.reason.contains("not supported by this build"))
                    #expect(!a.postgres.binDirectory.hasPrefix("/usr/lib/postgresql"))
                    return
                }
                try a.enforce(rule)
                _ = try waitFor("ann gets in") { a.refusal(of: "ann", "directory") == "" ? true : nil }
                #expect(a.refusal(of: "ann", "a").contains("LDAP authentication failed"))
                #expect(a.refusal(of: "bob", "b").contains("LDAP authentication failed"))
                let question = try #require(
                    AccessCheckRequest(user: "ann", database: "x", address: "::1", tls: false))
                for shown in [
                    "\(try a.postgres.decision(on: question, policy))",
                    try a.postgres.effectiveAccess(showsSecrets: false).rules,
                ] { #expect(shown.contains("ldapbindpasswd=*") && !shown.contains("s3cret")) }
                #expect(try a.postgres.effectiveAccess(showsSecrets: true).rules.contains("s3cret"))
                for file in [
                    AccessFileGenerator.hbaFile, AccessFileGenerator.identFile, ClientAddressClasses.file,
                ] {
                    #expect(try Files.mode(of: file(a.postgres)) & 0o777 == 0o600)
                }
            }
        }
    }

    @Test(.requiresPostgres) func checkAgreesWithPostgresForEveryClient() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                let policy = try a.enforce(
                    """
                    host all bob 10.1.2.3/32 reject
                    host sameuser all 10.1.0.0 255.255.0.0 trust
                    host samerole all 10.0.0.0/8 password
                    hostnossl bob ann all reject
                    host replication bob 10.0.0.0/8 scram-sha-256
                    host "all",shop +staff fd00::/8 trust
                    host all +staff 127.0.5.0/24 password
                    \(a.postgres.version.major >= 16 ? "host /^sh \"/^b.{1,2}$\" 0.0.0.0/0 password" : "")
                    host shop all all scram-sha-256
                    host all postgres samenet trust
                    """)
                var methods: Set<String> = []
                for client in ["10.1.2.3", "10.1.9.9", "10.2.0.1", "fd00::1", "2001:db8::1", "127.0.5.5"] {
                    let sources = [try a.alias(of: client)] + (client.hasPrefix("127.") ? [client] : [])
                    for user in ["ann", "bob", "postgres", "repluser"] {
                        for database in ["shop", "staff", "bob", "replication"] {
                            let question = AccessCheckRequest(
                                user: user, database: database, address: client, tls: false)
                            let said =
                                try a.postgres.decision(on: try #require(question), policy).method ?? "reject"
                            methods.insert(said)
                            for source in sources {
                                let real = try a.method(for: user, database, from: source)
                                #expect(real == said, "\(user) in \(database) from \(client) as \(source)")
                            }
                        }
                    }
                }
                #expect(methods == ["reject", "trust", "password", "scram-sha-256"])
            }
        }
    }

    @Test(.requiresPostgres) func noRuleOpensOrShutsTheAgentsRoles() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                let plain = try Files.readText(AccessFileGenerator.hbaFile(a.postgres))
                try a.sql("grant staff to repluser, matriarch_admin")
                for method in ["trust", "reject"] {
                    try a.enforce(
                        "local all,replication all \(method)\nhost all,replication +staff all \(method)")
                    let alias = try a.alias(of: "127.0.0.1")
                    for database in ["postgres", "replication"] {
                        #expect(try a.method(for: "ann", database, from: alias) == method)
                        #expect(try a.method(for: "repluser", database, from: "127.0.0.1") == "scram-sha-256")
                        for source in [alias, "127.0.5.5"] {
                            #expect(try a.method(for: "repluser", database, from: source) == "reject")
                            #expect(try a.method(for: "matriarch_admin", database, from: source) == "reject")
                        }
                    }
                    let socket = ["host": a.postgres.socketDirectory]
                    #expect(a.refusal(of: "repluser", Instance.credentials.replicationPassword, socket) == "")
                    #expect(a.refusal(of: "repluser", "x", socket) != "")
                }
                try a.perform(.configure(a.configuration(with: nil)))
                #expect(try Files.readText(AccessFileGenerator.hbaFile(a.postgres)) == plain)
                #expect(
                    try Files.readText(ClientAddressClasses.file(a.postgres)) == ClientAddressClasses.blank)
                #expect(a.refusal(of: "bob", "b") == "")
            }
        }
    }

    @Test(.requiresPostgres) func theProxyHasAnAliasBeforeTheFirstClassesAndItPassesNoAddressRule() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                let blank = try a.alias(of: "10.1.0.1")
                #expect(try a.alias(of: "fd00::1") == blank)
                #expect(try a.method(for: "bob", "postgres", from: blank) == "scram-sha-256")

                let rules = "host all bob 10.0.0.0/8 reject\nhost all all all trust"
                let next = a.configuration(with: try .checked(rules: rules, ident: ""))
                #expect(try AccessFileGenerator.write(next, a.postgres))
                let first = try a.alias(of: "10.1.0.1")
                #expect(first != blank)
                #expect(try a.method(for: "bob", "postgres", from: first) == "scram-sha-256")
                try a.perform(.configure(next))
                #expect(try a.method(for: "bob", "postgres", from: blank) == "reject")
                #expect(try a.method(for: "bob", "postgres", from: try a.alias(of: "192.0.2.1")) == "trust")

                // A missing file is written again.
                try a.perform(.configure(a.configuration(with: nil)))
                try Files.removeDurably(ClientAddressClasses.file(a.postgres))
                try a.perform(.configure(a.configuration(with: nil)))
                #expect(try a.alias(of: "10.1.0.1") == blank)
            }
        }
    }

    @Test(.requiresPostgres) func duringAChangeEachAliasKeepsTheRulesThatItWasMadeFor() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                try a.enforce("host all bob 10.0.0.0/8 trust\nhost all old 10.0.0.0/8 ident")
                let former = try a.alias(of: "10.1.0.1")
                #expect(try a.method(for: "old", "postgres", from: former) == "reject")
                let rules =
                    "host all ann 10.1.0.0/16 reject\nhost all bob 10.1.0.0/16 password\n"
                    + "host all ann 10.0.0.0/8 trust"
                let next = a.configuration(with: try .checked(rules: rules, ident: ""))
                // The agent dies twice before its reload, and somebody else reloads.
                for _ in 1...2 { #expect(try AccessFileGenerator.write(next, a.postgres)) }
                try a.sql("select pg_reload_conf()")
                for _ in 1...2 { try a.sql("select") }
                #expect(try a.alias(of: "10.1.0.1") == former)
                #expect(try a.method(for: "bob", "postgres", from: former) == "trust")
                #expect(try a.method(for: "ann", "postgres", from: former) == "reject")
                try a.perform(.configure(next))
                #expect(try a.method(for: "bob", "postgres", from: try a.alias(of: "10.1.0.1")) == "password")
                #expect(try a.method(for: "bob", "postgres", from: former) == "reject")
                #expect(try !AccessFileGenerator.write(next, a.postgres))

                // Only the reload is missing.
                let last = a.configuration(
                    with: try .checked(rules: rules + "\nhost all old all trust", ident: ""))
                #expect(try AccessFileGenerator.write(last, a.postgres))
                try a.perform(.configure(last))
                #expect(a.refusal(of: "old", "") == "")
            }
        }
    }

    @Test(.requiresPostgres) func aTrialNamesTheLineAndAMemberThatCannotLoadTheRulesFailsClosed() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                // A trial opens no port.
                var reachable = a.postgres
                reachable.listenAddresses = "*"
                func trial(_ rules: String, ident: String = "") throws -> AccessRulesTestResult {
                    reachable.trial(of: try .checked(rules: rules, ident: ident), isPooled: true)
                }
                let good = "host all all all md5\n"
                #expect(try trial(good) == AccessRulesTestResult())
                for bad in [
                    "host all all all peer", "host all all all md5 colour=red", "host all all all sspi",
                    "host all all all ldap ldapurl=\"x://me:s3cret@here\"", "host all /( all md5",
                ] {
                    let refusal = try #require(try trial("\(good)# next\n\(bad)\n\(good)").refusal)
                    #expect(refusal.line == 3 && !refusal.reason.contains("s3cret"), "\(refusal)")
                }
                let ident = try trial(good, ident: "m a b\nm /( b\n").refusal
                #expect(ident?.isOfIdent == true && ident?.line == 2)
                #expect(a.refusal(of: "bob", "b") == "" && a.refusal(of: "old", "o") != "")
                let initial = try AccessProposal(
                    rulesPath: a.postgres.data("pg_hba.conf"), identPath: a.postgres.data("pg_ident.conf"))
                let warned = reachable.trial(of: try initial.policy(after: nil), isPooled: true)
                let local = a.postgres.trial(of: try initial.policy(after: nil), isPooled: false)
                #expect(!"\(local)".contains("anybody"))
                #expect(
                    warned.refusal == nil && "\(warned)".contains("anybody")
                        && "\(warned)".contains("pooler"))
                #expect("\(try trial("host all postgres all reject\n" + good))".contains("a superuser"))

                let unloadable = a.configuration(
                    with: try .checked(rules: good + "host all all all sspi", ident: ""))
                let notes = Mutex("")
                let context = a.context(Cancellation()) { message in
                    if case .note(let text) = message { notes.withLock { $0 += text } }
                }
                #expect(context.outcome(of: .configure(unloadable)).reason == nil)
                #expect(notes.withLock { $0 }.contains("no client may log in on this member"))
                #expect(a.refusal(of: "bob", "b").contains("no pg_hba.conf entry"))
                try a.perform(.stop(bound: .seconds(20)))
                try a.arm()
                try a.perform(.startPrimary(unloadable))
                #expect(a.refusal(of: "bob", "b").contains("no pg_hba.conf entry"))
                #expect(a.refusal(of: "repluser", Instance.credentials.replicationPassword) == "")
                let alarm = a.postgres.accessFindings(within: .seconds(20)).first { $0.severity == .alarm }
                #expect(alarm?.text.contains("line 2") == true)
                #expect(
                    try !Files.list(a.postgres.runtimeDirectory).contains { $0.hasPrefix("access-trial") })
            }
        }
    }

    @Test(.requiresPostgres) func doctorNamesOpenSuperusersAndForeignSlots() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try AccessTests.server()
                func said() -> String { a.postgres.accessFindings(within: .seconds(20)).map(\.text).joined() }
                #expect(said() == "the superuser postgres may log in from anywhere: no rules are set")
                let open = try #require(a.postgres.accessFindings(within: .seconds(20)).first)
                #expect(open.severity == .warning && !open.needsOperator)
                try a.enforce("host all all all trust\n")
                #expect(a.postgres.accessFindings(within: .seconds(20)).contains { $0.needsOperator })
                let rest = "host all postgres 0.0.0.0/0 reject\nhost all all all md5\n"
                try a.enforce("host all postgres 10.0.0.0/8 md5\n" + rest)
                #expect(said().contains("by line 3"))
                try a.enforce("host all postgres 10.0.0.0/8 md5\nhost all postgres ::/0 reject\n" + rest)
                #expect(said() == "")
                try a.sql("select pg_create_physical_replication_slot('barman')")
                #expect(said().contains("the physical slot barman"))
            }
        }
    }
}
