import Platform
import Testing

@testable import Proxy

/// The parts of the way by which Postgres learns a client's address, each alone.
struct AddressTests {
    @Test(arguments: [
        ("10.1.127.255", 3), ("10.1.128.0", 2), ("11.0.0.0", 1), ("::ffff:10.1.0.1", 3), ("fd00::1", 5),
        ("fe00::1", 4), ("a01::", 4),
    ])
    func theLongestPrefixWins(host: String, alias: UInt8) throws {
        let classes = try ClientNetworkAliases(
            """
            0.0.0.0/0 127.128.0.1
            10.1.0.0/17 127.128.0.3
            10.0.0.0/8 127.128.0.2
            ::/0 127.128.0.4
            fc00::/7 127.128.0.5
            """)
        #expect(classes.alias(of: try #require(SocketAddress(host: host, port: 1))) == [127, 128, 0, alias])
    }

    @Test(arguments: [
        "10.0.0.0/33 127.128.0.1", "10.0.0.0/-1 127.128.0.1", "10.0.0.0 127.128.0.1", "10.0.0.0/8",
        "10.0.0.0/8 127.0.0.1", "db/8 127.128.0.1", "::/0 ::1",
    ])
    func aWrongLineSpoilsTheFile(line: String) {
        #expect(throws: Failure.self) { try ClientNetworkAliases("0.0.0.0/0 127.128.0.1\n\(line)\n") }
    }

    /// Test case 2 of RFC 4231.
    @Test func theCodeIsHMACWithSHA256() {
        let code = HMACSHA256.of(Array("what do ya want for nothing?".utf8), key: Array("Jefe".utf8))
        #expect(code?.prefix(8) == [0x5B, 0xDC, 0xC1, 0x46, 0xBF, 0x60, 0x75, 0x4E])
    }

    @Test func everyByteOfAHeaderCounts() throws {
        let header = ForwardedClientHeader(
            client: .unix(""), node: "pg1", member: "pg2", epoch: 3, purpose: .reads)
        let (nonce, keys) = (
            [UInt8](1...16), [try #require(ProxyForwardingSettings.Key(derivedFrom: "cafe"))]
        )
        let bytes = try #require(header.bytes(nonce: nonce, keys: keys))
        #expect(
            ForwardedClientHeader.parse(bytes + [7], nonce: nonce, keys: keys)
                == .header(header, length: bytes.count))
        for index in bytes.indices {
            #expect(
                ForwardedClientHeader.parse(Array(bytes[..<index]), nonce: nonce, keys: keys) == .incomplete)
            var changed = bytes
            changed[index] ^= 1
            if case .header = ForwardedClientHeader.parse(changed, nonce: nonce, keys: keys) {
                Issue.record("byte \(index)")
            }
        }
        let settings = ProxyForwardingSettings(node: "pg1", server: nil, entry: nil, keys: keys)
        #expect(ProxyControlMessage(ProxyControlMessage.hop(settings).text) == .hop(settings))
        #expect(!"\(settings)".contains(keys[0].hex))
    }

    @Test(arguments: [1, 7, 1000])
    func aPlainLoginFailsByItsSQLSTATE(piece: Int) {
        let request: [UInt8] = [0x52, 0, 0, 0, 10, 0, 0, 0, 10, 0x45, 0x5A]
        func outcome(_ rest: [UInt8]) -> LoginFailureDetector.Outcome {
            var watch = LoginFailureDetector(isEncrypted: false)
            let bytes = request + rest
            return stride(from: 0, to: bytes.count, by: piece).map {
                watch.handle(Array(bytes[$0...].prefix(piece)))
            }.first { $0 != .open } ?? .open
        }
        func error(_ state: String) -> [UInt8] {
            FatalClientError(kind: nil, state: state, message: String(repeating: "x", count: 200), hint: nil)
                .bytes
        }
        #expect(outcome([]) == .open)
        #expect(outcome(error("28P01")) == .failed(state: "28P01"))
        #expect(outcome(error("57P03")) == .over)
        #expect(outcome([0x5A, 0, 0, 0, 5, 0x49] + error("28000")) == .over)
    }

    @Test func oneBusyAddressHidesNoOther() {
        var logins = FailedLoginLogLimiter()
        #expect((0..<1000).count { _ in logins.admit("10.0.0.1") } == FailedLoginLogLimiter.linesPerAddress)
        #expect((0..<60).count { logins.admit("10.0.1.\($0)") } == FailedLoginLogLimiter.mostAddresses - 1)
        #expect(logins.endWindow().map { "\($0.client) \($0.count)" } == ["10.0.0.1 990", "others 11"])
        #expect(logins.isEmpty)
    }
}
