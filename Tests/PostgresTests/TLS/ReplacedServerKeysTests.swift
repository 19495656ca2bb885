import Platform
import Testing

@testable import Postgres

struct ReplacedServerKeysTests {
    private let start = Instant.zero

    private func key(_ name: String) -> String {
        "-----BEGIN EC PRIVATE KEY-----\n\(name)\n-----END EC PRIVATE KEY-----\n"
    }

    @Test func aReplacedKeyIsKeptForAnHour() {
        var keys = ReplacedServerKeys()
        #expect(keys.update(keyFile: key("a"), at: start) == "")
        #expect(keys.update(keyFile: key("b"), at: start) == key("a"))
        #expect(keys.update(keyFile: key("b"), at: start + .seconds(3599)) == key("a"))
        #expect(keys.update(keyFile: key("b"), at: start + .seconds(3600)) == "")
    }

    @Test func onlyTheNewestKeysAreKept() {
        var keys = ReplacedServerKeys()
        for name in ["a", "b", "c"] { _ = keys.update(keyFile: key(name), at: start) }
        #expect(keys.update(keyFile: key("d"), at: start) == key("b") + key("c"))
        #expect(keys.update(keyFile: key("c"), at: start) == key("b") + key("d"))
    }

    @Test func aFileThatIsBeingWrittenDisplacesNoKey() {
        var keys = ReplacedServerKeys()
        _ = keys.update(keyFile: key("a"), at: start)
        for length in [0, 10, 35] {
            #expect(keys.update(keyFile: String(key("b").prefix(length)), at: start) == key("a"))
        }
    }

    /// The proxy would take the certificate for a part of the current certificate's chain.
    @Test func aCertificateInTheKeyFileIsNotKept() {
        var keys = ReplacedServerKeys()
        let certificate = "-----BEGIN CERTIFICATE-----\nc\n-----END CERTIFICATE-----\n"
        _ = keys.update(keyFile: certificate + key("a") + certificate, at: start)
        #expect(keys.update(keyFile: key("b"), at: start) == key("a"))
    }
}
