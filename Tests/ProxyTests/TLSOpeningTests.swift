import Testing

@testable import Proxy

/// TLS records with true headers and empty bodies.
enum TLSRecords {
    /// A client's handshake in TLS 1.3.
    static let handshake = record(22, 200) + record(20, 1) + data(69)

    static func record(_ type: UInt8, _ length: Int) -> [UInt8] {
        [type, 3, 3, UInt8(length >> 8), UInt8(length & 0xFF)] + [UInt8](repeating: 0, count: length)
    }

    static func data(_ lengths: Int...) -> [UInt8] { lengths.flatMap { record(23, $0) } }
}

struct TLSOpeningTests {
    private typealias Case = (String, [UInt8], TLSFirstPacketClassifier.PacketClassification)

    private static let hello = TLSRecords.record(22, 200) + TLSRecords.record(20, 1)

    private static func new(_ lengths: Int...) -> [UInt8] { hello + lengths.flatMap { TLSRecords.data($0) } }

    private static func old(finished: Int, _ lengths: Int...) -> [UInt8] {
        let handshake = TLSRecords.record(22, 200) + hello + TLSRecords.record(22, finished)
        return handshake + lengths.flatMap { TLSRecords.data($0) }
    }

    @Test func theLengthsTellWhatMayBeACancel() {
        let retry = Self.hello + TLSRecords.record(22, 300)
        let cases: [Case] = [
            ("Finished", Self.new(69), .handshake), ("no certificate", Self.new(25, 53), .handshake),
            ("login", Self.new(69, 90), .likelyLogin), ("3.0", Self.new(69, 33), .cancel),
            ("an orderly close", Self.new(69, 19), .handshake),
            ("3.0 in pieces", Self.new(69, 19, 30, 18), .cancel),
            ("3.2", Self.new(69, 61), .possibleCancel),
            ("3.2 in halves", Self.new(69, 39, 39), .possibleCancel),
            ("second hello, login", retry + TLSRecords.data(69, 90), .likelyLogin),
            ("second hello, 3.2", retry + TLSRecords.data(69, 61), .possibleCancel),
            ("certificate, login", Self.new(700, 281, 69, 90), .likelyLogin),
            ("certificate, 3.2", Self.new(700, 281, 69, 61), .possibleCancel),
            ("all padded", Self.new(116, 116), .possibleCancel),
            ("data padded", Self.new(69, 272), .possibleCancel),
            ("GCM login", Self.old(finished: 40, 90), .likelyLogin),
            ("GCM 3.0", Self.old(finished: 40, 40), .cancel),
            ("ChaCha20 3.2", Self.old(finished: 32, 60), .possibleCancel),
            ("CBC", Self.old(finished: 96, 128), .possibleCancel),
        ]
        for (name, bytes, expected) in cases {
            var (whole, bytewise) = (TLSFirstPacketClassifier(), TLSFirstPacketClassifier())
            whole.handleClientBytes(bytes)
            for byte in bytes { bytewise.handleClientBytes([byte]) }
            #expect(whole.finding == expected && bytewise.finding == expected, "\(name)")
        }
    }

    @Test func onlyASecondAnswerProvesALogin() {
        var opening = TLSFirstPacketClassifier()
        opening.handleServerBytes(TLSRecords.data(900, 69))
        opening.handleClientBytes(Self.new(69, 61))
        opening.handleServerBytes(TLSRecords.data(19))
        #expect(!opening.isAnswered)
        opening.handleServerBytes(TLSRecords.data(272, 272))
        #expect(opening.isAnswered && !opening.isLogin)
        opening.handleClientBytes(TLSRecords.data(70))
        opening.handleServerBytes(TLSRecords.data(110))
        #expect(opening.isLogin)
    }
}
