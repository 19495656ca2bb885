internal import Platform

/// Tells from the server's bytes whether a login fails.
struct LoginWatch {
    enum Outcome: Equatable {
        case open
        /// The client is in, or was turned away for another reason than who it is.
        case over
        case failed(state: String)
    }

    /// Inside TLS only lengths show. Postgres greets a client with its parameters in one piece of at least
    /// 390 bytes. An error takes 110 to 330, and the first request for a password less.
    private static let shortestGreeting = 360
    private static let shortestError = 100
    /// The SQLSTATE comes right after the severity.
    private static let keptOfError = 128

    let isEncrypted: Bool
    /// Inside TLS: the server has said more than a request for a password, and has not greeted.
    private(set) var mayHaveFailed = false
    /// The start of the current message, and how many bytes of the one before are still to come.
    private var message: [UInt8] = []
    private var skipping = 0

    init(isEncrypted: Bool) { self.isEncrypted = isEncrypted }

    /// - Parameter bytes: one read from the server; inside TLS one after the handshake.
    mutating func take(_ bytes: [UInt8]) -> Outcome {
        guard isEncrypted else { return takePlain(bytes[...]) }
        mayHaveFailed = mayHaveFailed || bytes.count >= Self.shortestError
        return bytes.count >= Self.shortestGreeting ? .over : .open
    }

    private mutating func takePlain(_ bytes: ArraySlice<UInt8>) -> Outcome {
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
    /// Looks at what was just read from the server.
    func watchLogin(_ bytes: [UInt8]) {
        guard gate?.tls.isAnswered != false else { return }
        switch login?.take(bytes) {
        case .open, nil: break
        case .over: login = nil
        case .failed(let state): reportLogin([("sqlstate", state)])
        }
    }

    /// The server's connection is about to be closed.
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

/// Bounds the log lines about failed logins, so that one busy address hides no other.
struct FailedLogins {
    static let window = Duration.seconds(10)
    static let linesPerAddress = 10
    static let mostAddresses = 50

    private var counts: [String: Int] = [:]
    /// Failures from addresses beyond `mostAddresses`.
    private var others = 0

    var isEmpty: Bool { counts.isEmpty }

    /// Counts a failure, and returns whether it gets a line of its own.
    mutating func admit(_ host: String) -> Bool {
        guard counts[host] != nil || counts.count < Self.mostAddresses else {
            others += 1
            return false
        }
        counts[host, default: 0] += 1
        return counts[host, default: 0] <= Self.linesPerAddress
    }

    /// Ends the window, and returns how many failures of each address got no line.
    mutating func endWindow() -> [(client: String, count: Int)] {
        defer { self = FailedLogins() }
        let all = counts.sorted { $0.key < $1.key }.map { ($0.key, $0.value - Self.linesPerAddress) }
        return (all + [("others", others)]).filter { $0.1 > 0 }
    }
}
