import Platform
import Testing

@testable import Postgres

/// Names of users, databases and apps, as people have them.
@Suite struct AccountNameTests {
    @Test(arguments: [
        ("shop", "\"shop\""),
        ("My Shop", "\"My Shop\""),
        ("o\"Neil", "\"o\"\"Neil\""),
        ("x\"; drop database shop; --", "\"x\"\"; drop database shop; --\""),
        // One Character to Swift, a quote and an accent to Postgres.
        ("x\"\u{301}y", "\"x\"\"\u{301}y\""),
        ("Größe", "\"Größe\""),
    ])
    func aNameIsQuotedWhateverItHolds(name: String, quoted: String) throws {
        let answer = try SQLIdentifier.quoted(name)
        #expect(Array(answer.utf8) == Array(quoted.utf8))
    }

    @Test(arguments: ["", "a\0b", String(repeating: "a", count: 64), String(repeating: "ö", count: 32)])
    func whatPostgresWouldCutIsRefused(name: String) {
        #expect(throws: PostgresError.self) { try SQLIdentifier.quoted(name) }
    }

    @Test func anAppIsNamedAsOnFly() {
        #expect(AccountManager.name(ofApp: "My-Shop-2") == "my_shop_2")
        #expect(AccountManager.name(ofApp: "shop") == "shop")
    }

    @Test func noPasswordIsMadeTwice() {
        let passwords = Set((0..<100).map { _ in SecureRandom.password() })
        #expect(passwords.count == 100)
        #expect(passwords.allSatisfy { $0.count == 32 && $0.allSatisfy { $0.isLetter || $0.isNumber } })
    }
}
