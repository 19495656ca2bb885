internal import Platform

/// Detects from the server's replies whether a login fails. The proxy then logs the failure with the client's
/// real address, which Postgres does not see.
struct LoginFailureDetector {
    /// What the server's replies so far show about the login.
    enum Outcome: Equatable {
        case open
        /// The login succeeded, or failed for a reason other than authentication.
        case over
        case failed(state: String)
    }

    /// The thresholds, in bytes, for classifying encrypted replies, of which the proxy sees only the lengths.
    /// After a successful login Postgres sends its parameters in one piece of at least 390 bytes. An error
    /// takes 110 to 330 bytes, and the first request for a password takes fewer.
    private static let shortestGreeting = 360
    private static let shortestError = 100
    /// The number of bytes of an ErrorResponse that are examined. That is enough, because the SQLSTATE comes
    /// right after the severity.
    private static let keptOfError = 128

    let isEncrypted: Bool
    /// Whether the server has sent an encrypted reply that is long enough to be an error. If the connection
    /// closes before the reply of a successful login follows, the login counts as failed.
    private(set) var mayHaveFailed = false
    /// The bytes read so far of the current message, and the number of bytes of the previous message that
    /// must still be skipped.
    private var message: [UInt8] = []
    private var skipping = 0

    init(isEncrypted: Bool) { self.isEncrypted = isEncrypted }

    /// Examines the server's next bytes, and returns the state of the login.
    ///
    /// - Parameter bytes: the result of one read from the server. With TLS, only reads after the handshake
    ///   may be passed.
    mutating func handle(_ bytes: [UInt8]) -> Outcome {
        guard isEncrypted else { return handlePlaintext(bytes[...]) }
        mayHaveFailed = mayHaveFailed || bytes.count >= Self.shortestError
        return bytes.count >= Self.shortestGreeting ? .over : .open
    }

    private mutating func handlePlaintext(_ bytes: ArraySlice<UInt8>) -> Outcome {
        for byte in bytes {
            if skipping > 0 {
                skipping -= 1
                continue
            }
            message.append(byte)
            guard message.count >= 5 else { continue }
            let length = 1 + Int(bigEndianBytes: message[1...4])
            if message[0] == UInt8(ascii: "Z") { return .over }
            if message[0] != UInt8(ascii: "E") {
                (message, skipping) = ([], length - 5)
            } else if message.count >= min(length, Self.keptOfError) {
                let field = message[5...].split(separator: 0).first { $0.first == UInt8(ascii: "C") } ?? []
                let state = String(decoding: field.dropFirst(), as: UTF8.self)
                return state.hasPrefix("28") ? .failed(state: state) : .over
            }
        }
        return .open
    }
}

extension Session {
    /// Examines the bytes that were just read from the server, and logs the login if they show that it
    /// failed.
    func watchLogin(_ bytes: [UInt8]) {
        guard gate?.tls.isAnswered != false else { return }
        switch login?.handle(bytes) {
        case .open, nil: break
        case .over: login = nil
        case .failed(let state): reportLogin([("sqlstate", state)])
        }
    }

    /// Stops watching the login, because the connection to the server is about to be closed. An encrypted
    /// login that appears to have failed is logged now.
    func concludeLogin() {
        if login?.mayHaveFailed == true { reportLogin([("tls", "on")]) }
        login = nil
    }

    private func reportLogin(_ details: Log.Fields) {
        login = nil
        guard let peer else { return }
        var fields = [("client", peer.word)]
        if let node = arrival?.node { fields.append(("through", node)) }
        if let seenAs { fields.append(("postgres_sees", "\(seenAs)")) }
        if let serverAddress { fields.append(("server", "\(serverAddress)")) }
        worker.loginFailed(from: peer.port == nil ? peer.word : peer.host, fields + details)
    }
}

/// Limits the number of log lines about failed logins. The limit applies to each client address, so that many
/// failures from one address do not hide those from other addresses.
struct FailedLoginLogLimiter {
    static let window = Duration.seconds(10)
    static let linesPerAddress = 10
    static let mostAddresses = 50

    private var counts: [String: Int] = [:]
    /// The number of failures from addresses that are not in `counts`, because it already had `mostAddresses`
    /// entries.
    private var others = 0

    var isEmpty: Bool { counts.isEmpty }

    /// Counts a failed login from `host`, and returns whether the failure should be logged individually.
    mutating func admit(_ host: String) -> Bool {
        guard counts[host] != nil || counts.count < Self.mostAddresses else {
            others += 1
            return false
        }
        counts[host, default: 0] += 1
        return counts[host, default: 0] <= Self.linesPerAddress
    }

    /// Resets the counts at the end of a time window, and returns for each address the number of failures
    /// that were not logged individually.
    mutating func endWindow() -> [(client: String, count: Int)] {
        defer { self = FailedLoginLogLimiter() }
        let all = counts.sorted { $0.key < $1.key }.map { ($0.key, $0.value - Self.linesPerAddress) }
        return (all + [("others", others)]).filter { $0.1 > 0 }
    }
}
