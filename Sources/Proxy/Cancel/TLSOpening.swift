/// Follows the TLS record headers of a connection until its first packet is through.
///
/// The proxy cannot read that packet. The lengths of the records tell whether it could be a CancelRequest,
/// and the server's answers tell afterwards that it was a login.
struct TLSOpening {
    /// What the bytes that the client has sent so far may complete. The finding only ever rises.
    enum Finding: Comparable {
        /// Nothing but the handshake, or too few bytes for any packet, such as the alert of an orderly close.
        case handshake
        /// Perhaps the first packet, with a length that no known cancel has.
        case likelyLogin
        /// A packet that has a cancel's length, or whose length is hidden by padding.
        case possibleCancel
        /// A packet too short for a login that names its user and its database.
        case cancel
    }

    /// Splits one direction into records.
    private struct Records {
        private var header: [UInt8] = []
        private var left = 0

        /// - Returns: the headers that these bytes complete.
        mutating func take(_ bytes: [UInt8]) -> [(type: UInt8, length: Int)] {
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
    /// In bytes: the cancel of protocol 3.0, and that of 3.2 with the key that Postgres 18 hands out.
    private static let shortCancel = 16
    private static let longCancel = 44
    /// TLS 1.3 adds the content type and a tag to each record.
    private static let overhead = 17
    /// TLS 1.3: a Certificate message without a certificate.
    private static let noCertificate = 25
    /// TLS 1.3: Finished with SHA-256 and SHA-384, and the latter with Java's 16 bytes of padding.
    private static let finished = [53, 69, 85]
    /// TLS 1.3: `noCertificate` and Finished in one record.
    private static let finishedWithoutCertificate = [61, 77]
    /// TLS 1.2: Finished is a message of 16 bytes. Only CBC ciphers make a longer record of it than this.
    private static let longestUnpaddedFinished = 40
    /// A server's alert, or its one byte of answer to a request for encryption, is no longer than this.
    private static let longestAlert = 25

    private(set) var finding = Finding.handshake
    /// The server has answered the first packet. If that was a cancel, the answer is a padded alert.
    private(set) var isAnswered = false
    /// The server has answered twice, and the client spoke in between. No cancel goes that way.
    private(set) var isLogin = false

    private var client = Records()
    private var server = Records()
    private var plainHandshakeRecords = 0
    private var hasChangedCipher = false
    /// Set for TLS 1.2 and older.
    private var oldFinishedLength: Int?
    /// TLS 1.3: the client's encrypted records, and the length of the first.
    private var encryptedRecords = 0
    private var firstLength: Int?
    private var hasFinished = false
    /// Bytes of the first packet so far. A client may spread it over several records.
    private var packetLength = 0
    private var hasClientReplied = false

    mutating func takeFromClient(_ bytes: [UInt8]) {
        if isAnswered, !bytes.isEmpty { hasClientReplied = true }
        for (type, length) in client.take(bytes) where !isAnswered {
            finding = max(finding, classify(type, length))
        }
    }

    mutating func takeFromServer(_ bytes: [UInt8]) {
        // Postgres sends no session tickets, so after the handshake it only speaks to answer a packet.
        for (type, length) in server.take(bytes) where finding > .handshake {
            guard type == Self.data, length > Self.longestAlert else { continue }
            (isAnswered, isLogin) = (true, hasClientReplied)
        }
    }

    private mutating func classify(_ type: UInt8, _ length: Int) -> Finding {
        switch type {
        case Self.changeCipherSpec: hasChangedCipher = true
        case Self.handshake where !hasChangedCipher: plainHandshakeRecords += 1
        // In TLS 1.3 a second ClientHello stands here, and only the first one came before.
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

    /// TLS 1.3 encrypts Certificate, CertificateVerify and Finished like the packets that follow them.
    private mutating func classifyEncrypted(_ length: Int) -> Finding {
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
        // Padding rounds the content and its type up to a block. Where it spares the handshake, only large
        // blocks are noticed: psql's login as postgres makes 64 bytes.
        let isPadded =
            padded % 128 == 0
            || !hasFinished && (encryptedRecords > 3 || Self.commonDivisor(first, padded) >= 8)
        if hasFinished, packetFinding == .handshake { return .handshake }
        return max(packetFinding, isPadded ? .possibleCancel : .likelyLogin)
    }

    private var packetFinding: Finding {
        if packetLength < Self.shortCancel { return .handshake }
        if packetLength == Self.shortCancel { return .cancel }
        return packetLength == Self.longCancel ? .possibleCancel : .likelyLogin
    }

    private static func commonDivisor(_ a: Int, _ b: Int) -> Int { b == 0 ? a : commonDivisor(b, a % b) }
}
