import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// How the operator's files are read, without a Postgres.
@Suite struct AccessFileTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory("access") }

    private func policy(_ rules: [UInt8], ident: String? = nil) throws -> AccessPolicy {
        try Files.replaceDurably(directory.file("hba"), rules)
        let identPath = try ident.map { try directory.write($0, to: "ident") }
        return try AccessProposal(rulesPath: directory.file("hba"), identPath: identPath).policy(after: nil)
    }

    private func policy(_ rules: String, ident: String? = nil) throws -> AccessPolicy {
        try policy(Array(rules.utf8), ident: ident)
    }

    private func refusal(_ rules: [UInt8], ident: String? = nil) -> String {
        do { return "accepted: \(try policy(rules, ident: ident))" } catch {
            return "\(error)".replacing(directory.path + "/", with: "")
        }
    }

    @Test func aFileFromWindowsIsReadAndKeepsItsComments() throws {
        let text =
            "\u{FEFF}# Büro\r\nhost\t\"a b\",\"c#\"\"d\", e\t+staff \\\r\n 10.1.2.3 255.255.0.0 md5 # why"
        let read = try policy(text)
        #expect(read.rules == text.dropFirst().replacing("\r\n", with: "\n") + "\n")
        let rule = try #require(try ParsedAccessRules(read).rules.first)
        #expect(rule.databases.map(\.value) == ["a b", "c#\"d", "e"])
        #expect(rule.users.map(\.group) == ["staff"] && rule.method == "md5" && rule.line.number == 2)
        #expect(rule.networks(ResolvedNetworks()).map(\.description) == ["10.1.0.0/16"])
        #expect(try policy(read.rules) == read)
    }

    @Test func includesAndListsAreFlattenedAndErrorsNameTheirFile() throws {
        try Files.makeDirectory(directory.file("d"))
        try directory.write("local b @names md5 # listed\n", to: "d/2.conf")
        try directory.write("local a all md5 \\", to: "d/10.conf")
        try directory.write("not read", to: "d/3.conf.bak")
        try directory.write("ann, \"b o\" # two\r\n@more\n", to: "d/names")
        try directory.write("+staff", to: "d/more")
        try directory.write("local c all md5\n", to: "last")
        let main = "include_dir d\ninclude_if_exists none\ninclude \"last\"\n"
        let rules = try ParsedAccessRules(try policy(main)).rules.map { AccessLine.text(of: $0.line.fields) }
        #expect(rules == ["local  a  all  md5", "local  b  ann,\"b o\",+staff  md5", "local  c  all  md5"])
        #expect(refusal(Array((main + "local x\n").utf8)).hasPrefix("hba, line 4: a field is missing"))
        try directory.write("\n\nlocal c all md6\n", to: "last")
        #expect(refusal(Array(main.utf8)).hasPrefix("last, line 3: invalid authentication method"))
    }

    @Test(arguments: [
        ("host all all .example.com md5", "Write full host names"),
        ("host all all 10.0.0.1 md5", "write 10.0.0.1/32"),
        ("host all all 10.0.0.0/33 md5", "invalid address"),
        ("host all all 10.0.0.0 255.0.255.0 md5", "not contiguous"),
        ("host all all 10.0.0.0/8,::1/128 md5", "one address"),
        ("host all all 127.200.0.0/16 md5", "reserved for the proxy"),
        ("host all \"all all md5", "not closed"),
        ("host\u{A0}all all all md5", "U+A0"),
        ("host all “ann” all reject", "U+201C"),
        ("host all all all md5\rhost all all all trust", "contains a carriage return"),
        ("host all all all ldap ldapbindpasswd=a s3cret", "not NAME=VALUE"),
        ("host all all all ldapbindpasswd=s3cret", "invalid authentication method"),
        ("host all all all ldap ldapbindpasswd=********", "is masked"),
        ("host all @none all md5", "none: the file can't be read"),
        ("host all @/dev/null all md5", "contains no names"),
        ("@authcomment@", "placeholder of initdb's template"),
        ("include hba", "at most 10 levels deep"),
        ("include_dir none", "can't be read"),
        ("# " + String(repeating: "x", count: 32768), "at most 32768 bytes"),
    ])
    func aBadLineIsRefusedWithItsNumber(line: String, reason: String) {
        let said = refusal(Array("local all all md5\n\(line)\n".utf8))
        #expect(
            said.hasPrefix("hba, line 2: ") && said.contains(reason) && !said.contains("s3cret"), "\(said)")
    }

    @Test func otherEncodingsEmptyFilesAndTheAgentsMapsAreRefused() {
        let rule = Array("local all all md5\n".utf8)
        #expect(refusal([0xFF, 0xFE] + rule.flatMap { [$0, 0] }).contains("save the file as UTF-8"))
        #expect(refusal(rule.flatMap { [0, $0] }).contains("save the file as UTF-8"))
        #expect(refusal(rule + [0x23, 0xE9]).hasPrefix("hba, line 2: the line is not UTF-8"))
        #expect(refusal([]).hasPrefix("hba: the file contains no access rule"))
        for map in ["matriarch", "\"mem\"bers"] {
            #expect(refusal(rule, ident: "a b c\n\(map) eve repluser").hasPrefix("ident, line 2: the map m"))
        }
    }

    @Test(arguments: [
        ("local all all peer\nhostssl all all all md5", false),
        ("host all all 0.0.0.0/0 md5\nhost all all ::/0 md5", false),
        ("host all all 0.0.0.0/0 md5", true),
        ("host all all 0.0.0.0/0 md5\nhost all all ::/0 password", true),
        ("host all all 0.0.0.0/0 md5\nhost all ann all reject\nhost all all ::/0 md5", true),
        ("host all all samenet md5", true),
        ("host all all all ident", true),
    ])
    func rulesDependOnTheAddressUnlessAllClientsMeetTheSame(rules: String, depends: Bool) throws {
        #expect(try policy(rules).dependsOnAddress == depends)
    }

    @Test func othersSeeNoSecretAndTheSameLineNumbers() throws {
        let rules = """
            # host all all all ldap ldapbindpasswd=s3cret
            host all a all ldap "ldapbindpasswd"="s3cret x" \\
                ldapserver=here # s3cret
            host all b all radius radiusservers=here,radiussecrets="s3cret,s3cret"
            host all c all ldap ldapurl="ldap://me:s3cret@here/dc=x"
            host all d   all md5
            """
        let shown = try AccessListing(try policy(rules), showsSecrets: false).rules
        #expect(!shown.contains("s3cret") && shown.contains("host all d   all md5"), "\(shown)")
        #expect(try HBARule.all(in: shown).map(\.line.number) == [2, 4, 5, 6])
    }

    @Test func anAliasStaysWhileItsClassHasTheSameAddresses() throws {
        func aliases(_ networks: [String]) throws -> [String: IPNetwork] {
            let rules = try HBARule.all(in: networks.map { "host all all \($0) md5\n" }.joined())
            let classes = try ClientAddressClasses(rules, ResolvedNetworks()).classes
            #expect(classes.allSatisfy { ClientAddressClasses.range.contains($0.alias) })
            #expect(Set(classes.map(\.alias)).count == classes.count)
            return Dictionary(uniqueKeysWithValues: classes.map { ("\($0.network)", $0.alias) })
        }
        let before = try aliases(["10.0.0.0/8", "fd00::/8"])
        let after = try aliases(["fd00::/8", "10.1.0.0/16", "10.0.0.0/8"])
        #expect(before.keys.filter { before[$0] != after[$0] } == ["10.0.0.0/8"])
        let many = (0..<1000).map { "10.\($0 / 250).\($0 % 250).0/24" }
        #expect(try aliases(many).count == 1002)
        #expect(throws: AccessError.self) { try aliases(many + Array(repeating: "10.0.0.0/8", count: 5)) }
    }

    @Test func theRefusalsOfAliasesDoNotCountTowardsTheLimitOfLines() throws {
        func lines(of count: Int) throws -> [String] {
            let rules = try HBARule.all(in: String(repeating: "host all all all md5\n", count: count))
            return try ClientAddressClasses(rules, ResolvedNetworks()).hbaLines
        }
        let most = try lines(of: 5000)
        #expect(most.count == 5002 && most[0].hasSuffix("127.128.1.0/32  reject"))
        #expect(throws: AccessError.self) { try lines(of: 5001) }
    }
}
