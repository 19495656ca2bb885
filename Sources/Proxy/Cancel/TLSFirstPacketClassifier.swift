/// Tracks the TLS record headers of a connection that the proxy can't decrypt, until the server has answered
/// the client's first packet.
///
/// The lengths of the client's records show whether that packet could be a CancelRequest. The server's
/// replies show afterwards whether it was a login.
struct TLSFirstPacketClassifier {
    /// What the client's records so far may contain, ordered by the likelihood of a cancel request. The value
    /// for one connection never decreases.
    enum PacketClassification: Comparable {
        /// The client has sent only the handshake, or too few bytes for any packet, such as the alert that
        /// closes TLS.
        case handshake
        /// The client may have sent its first packet, and the length matches no known cancel request.
        case likelyLogin
        /// The packet has the length of a cancel request, or padding hides its length.
        case possibleCancel
        /// The packet has the length of the shortest cancel request, which is too short for a login with a
        /// user and a database.
        case cancel
    }

    /// Finds the TLS record headers in the byte stream of one direction.
    private struct RecordHeaderParser {
        private var header: [UInt8] = []
        private var left = 0

        /// Consumes the next bytes of the stream, and returns the type and length of each record whose header
        /// they complete.
        mutating func handle(_ bytes: [UInt8]) -> [(type: UInt8, length: Int)] {
            var (found, index): ([(type: UInt8, length: Int)], Int) = ([], 0)
            while index < bytes.count {
                if left > 0 {
                    let step = min(left, bytes.count - index)
                    (left, index) = (left - step, index + step)
                    continue
                }
                header.append(bytes[index])
                index += 1
                guard header.count == 5 else { continue }
                left = Int(header[3]) << 8 | Int(header[4])
                found.append((header[0], left))
                header = []
            }
            return found
        }
    }

    private static let changeCipherSpec: UInt8 = 20
    private static let handshake: UInt8 = 22
    private static let data: UInt8 = 23
    /// The lengths of a cancel request in bytes: in protocol 3.0, and in protocol 3.2 with the longer key
    /// that Postgres 18 issues.
    private static let shortCancel = 16
    private static let longCancel = 44
    /// The number of bytes that TLS 1.3 adds to the content of each record: the content type and the
    /// authentication tag.
    private static let overhead = 17
    /// The length of the TLS 1.3 record that holds a Certificate message without a certificate.
    private static let noCertificate = 25
    /// The lengths of the TLS 1.3 record that holds the Finished message: with SHA-256, with SHA-384, and
    /// with SHA-384 and Java's 16 bytes of padding.
    private static let finished = [53, 69, 85]
    /// The lengths of a TLS 1.3 record that holds both an empty Certificate message and the Finished message.
    private static let finishedWithoutCertificate = [61, 77]
    /// The longest TLS 1.2 record for the 16-byte Finished message without padding. A longer record indicates
    /// a CBC cipher, which pads its records.
    private static let longestUnpaddedFinished = 40
    /// The maximum length of a record that holds a server's alert, or its one-byte answer to a request for
    /// encryption.
    private static let longestAlert = 25

    private(set) var finding = PacketClassification.handshake
    /// Whether the server has answered the first packet. If the packet was a cancel request, the apparent
    /// answer is a padded alert.
    private(set) var isAnswered = false
    /// Whether the server has answered twice, and the client sent data in between. That proves a login,
    /// because it never happens with a cancel request.
    private(set) var isLogin = false

    private var client = RecordHeaderParser()
    private var server = RecordHeaderParser()
    private var plainHandshakeRecords = 0
    private var hasChangedCipher = false
    /// The length of the client's Finished record in TLS 1.2 and older; nil in TLS 1.3, or before that
    /// record.
    private var oldFinishedLength: Int?
    /// The number of encrypted records that the client has sent in TLS 1.3, and the length of the first one.
    private var encryptedRecords = 0
    private var firstLength: Int?
    private var hasFinished = false
    /// The number of plaintext bytes of the first packet so far. A client may spread the packet over several
    /// records.
    private var packetLength = 0
    private var hasClientReplied = false

    mutating func handleClientBytes(_ bytes: [UInt8]) {
        if isAnswered, !bytes.isEmpty { hasClientReplied = true }
        for (type, length) in client.handle(bytes) where !isAnswered {
            finding = max(finding, classify(type, length))
        }
    }

    mutating func handleServerBytes(_ bytes: [UInt8]) {
        // Postgres sends no session tickets, so any data that it sends after the handshake answers a packet.
        for (type, length) in server.handle(bytes) where finding > .handshake {
            guard type == Self.data, length > Self.longestAlert else { continue }
            (isAnswered, isLogin) = (true, hasClientReplied)
        }
    }

    private mutating func classify(_ type: UInt8, _ length: Int) -> PacketClassification {
        switch type {
        case Self.changeCipherSpec: hasChangedCipher = true
        case Self.handshake where !hasChangedCipher: plainHandshakeRecords += 1
        // After ChangeCipherSpec, a handshake record is the Finished message of TLS 1.2, or a second
        // ClientHello of TLS 1.3. In the latter case only one handshake record came before.
        case Self.handshake: if plainHandshakeRecords > 1 { oldFinishedLength = length }
        case Self.data:
            guard let oldFinishedLength else { return classifyEncrypted(length) }
            if oldFinishedLength > Self.longestUnpaddedFinished { return .possibleCancel }
            packetLength += length - oldFinishedLength + 16
            return packetFinding
        default: break
        }
        return .handshake
    }

    /// Classifies an encrypted record of TLS 1.3. The handshake messages Certificate, CertificateVerify and
    /// Finished have the same record type as application data, so they are recognized by their lengths.
    private mutating func classifyEncrypted(_ length: Int) -> PacketClassification {
        encryptedRecords += 1
        guard let firstLength else {
            firstLength = length
            hasFinished = (Self.finished + Self.finishedWithoutCertificate).contains(length)
            return .handshake
        }
        if !hasFinished, Self.finished.contains(length) {
            (hasFinished, packetLength) = (true, 0)
            return firstLength == Self.noCertificate ? .handshake : .likelyLogin
        }
        let (first, padded) = (firstLength - Self.overhead + 1, length - Self.overhead + 1)
        packetLength = (hasFinished ? packetLength : 0) + length - Self.overhead
        // Padding rounds the content and its type byte up to a block size. If a client does not pad its
        // handshake, only blocks of 128 bytes count as padding, because psql's unpadded login as postgres
        // happens to be 64 bytes long.
        let isPadded =
            padded % 128 == 0
            || !hasFinished && (encryptedRecords > 3 || Self.commonDivisor(first, padded) >= 8)
        if hasFinished, packetFinding == .handshake { return .handshake }
        return max(packetFinding, isPadded ? .possibleCancel : .likelyLogin)
    }

    private var packetFinding: PacketClassification {
        if packetLength < Self.shortCancel { return .handshake }
        if packetLength == Self.shortCancel { return .cancel }
        return packetLength == Self.longCancel ? .possibleCancel : .likelyLogin
    }

    private static func commonDivisor(_ a: Int, _ b: Int) -> Int { b == 0 ? a : commonDivisor(b, a % b) }
}
