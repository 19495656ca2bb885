internal import Platform

/// A message on the proxy's control socket. Each packet is one line of text, in one of these forms:
///
///     hello <session> <cluster>          the agent takes control of the proxy
///     route epoch= host= port= valid_until= cut_after=
///                                        the agent names the server for clients
///     aliased route …                    a route on which pg_hba.conf depends on clients' addresses
///     hold reason=<rest of the line>     the agent has no server, so clients must wait
///     hop node= server= entry= keys=     see `ProxyForwardingSettings`
///     reads route … | reads hold …       a route or a hold for the read port
///     ask <id> <question>                the proxy asks the agent; see `ProxyQuestion`
///     answer <id> <answer>               the agent answers; see `ProxyAnswer`
///     state                              any peer asks for the `ProxyState`
///     list <start>                       any peer asks for a page of clients; the proxy answers
///                                        `clients <client> …`, with no clients after the last page
///     sessions step= epoch= timeout=     see `ProxySessionCommand`; the proxy answers `tally key=value …`
///     stopping                           the proxy tells the agent that it was asked to exit
///     welcome | refused <why> | ignored <why> | state key=value …
///                                        the proxy's other replies
enum ProxyControlMessage: Equatable {
    case hello(session: UInt64, cluster: String)
    case directive(ProxyDirective)
    case readDirective(ProxyDirective)
    case ask(id: UInt64, ProxyQuestion)
    case answer(id: UInt64, ProxyAnswer)
    case hop(ProxyForwardingSettings)
    case askClients(from: Int)
    case clients([ProxiedClient])
    case order(ProxySessionCommand)
    case tally(SessionTally)
    case askState
    case welcome
    case stopping
    case refused(String)
    case ignored(String)
    case state(ProxyState)

    /// The maximum length of a packet, in bytes. The proxy rejects longer packets.
    static let limit = 2048
    /// The maximum length, in bytes, of the reason why clients must wait. A longer reason is truncated.
    static let reasonLimit = 512
    /// The maximum number of standbys that a route lists in `others`, besides its target.
    static let othersLimit = 24
    /// The maximum length, in bytes, of a list of proxies, hosts or ports in one message.
    static let listLimit = 1500

    /// Parses an `admission` answer that ends with a SCRAM verifier. The verifier is never copied into a
    /// string, which could not be wiped from memory. Returns nil for any other packet.
    init?(admission packet: ArraySlice<UInt8>) {
        guard packet.starts(with: "answer ".utf8), let space = packet.lastIndex(of: UInt8(ascii: " ")),
            case .answer(let id, .admission(let end, nil)) = ProxyControlMessage(
                String(decoding: packet[..<space], as: UTF8.self))
        else { return nil }
        self = .answer(
            id: id, .admission(historyEnd: end, verifier: SCRAMVerifier(bytes: packet[(space + 1)...])))
    }

    init?(_ text: String) {
        let (verb, rest) = Self.split(text)
        switch verb {
        case "hello":
            let (session, cluster) = Self.split(rest)
            guard let session = UInt64(session), !cluster.isEmpty else { return nil }
            self = .hello(session: session, cluster: cluster)
        case "route":
            guard let route = ProxyRoute(fields: KeyValueFields(rest)) else { return nil }
            self = .directive(.route(route))
        // Release 0.6 knows "aliased" only as a separate first word, and not as a field of the route.
        case "aliased":
            let (second, fields) = Self.split(rest)
            guard second == "route", var route = ProxyRoute(fields: KeyValueFields(fields)) else {
                return nil
            }
            route.keepsAddresses = true
            self = .directive(.route(route))
        case "hop":
            guard let settings = ProxyForwardingSettings(fields: KeyValueFields(rest)) else { return nil }
            self = .hop(settings)
        case "list":
            guard let start = Int(rest), start >= 0 else { return nil }
            self = .askClients(from: start)
        case "clients": self = .clients(rest.split(separator: " ").compactMap(ProxiedClient.init(word:)))
        case "hold":
            guard rest.hasPrefix("reason=") else { return nil }
            self = .directive(.hold(reason: String(rest.dropFirst("reason=".count))))
        case "reads":
            guard case .directive(let directive) = ProxyControlMessage(rest) else { return nil }
            self = .readDirective(directive)
        case "ask":
            let (id, question) = Self.split(rest)
            guard let id = UInt64(id), let question = ProxyQuestion(question) else { return nil }
            self = .ask(id: id, question)
        case "answer":
            let (id, answer) = Self.split(rest)
            guard let id = UInt64(id), let answer = ProxyAnswer(answer) else { return nil }
            self = .answer(id: id, answer)
        case "sessions":
            guard let order = ProxySessionCommand(rest) else { return nil }
            self = .order(order)
        case "tally":
            guard let tally = SessionTally(rest) else { return nil }
            self = .tally(tally)
        case "state" where rest.isEmpty: self = .askState
        case "state":
            guard let state = ProxyState(fields: KeyValueFields(rest)) else { return nil }
            self = .state(state)
        case "welcome": self = .welcome
        case "stopping": self = .stopping
        case "refused": self = .refused(rest)
        case "ignored": self = .ignored(rest)
        default: return nil
        }
    }

    var text: String {
        switch self {
        case .hello(let session, let cluster): "hello \(session) \(cluster)"
        case .directive(.route(let route)): "\(route.keepsAddresses ? "aliased " : "")route \(route.text)"
        case .hop(let settings): "hop \(settings.text)"
        case .askClients(let start): "list \(start)"
        case .clients(let clients): (["clients"] + clients.map(\.word)).joined(separator: " ")
        case .directive(.hold(let reason)): "hold reason=\(Self.shortened(reason))"
        case .readDirective(let directive): "reads \(ProxyControlMessage.directive(directive).text)"
        case .ask(let id, let question): "ask \(id) \(question.text)"
        case .answer(let id, let answer): "answer \(id) \(answer.text)"
        case .order(let order): "sessions \(order.text)"
        case .tally(let tally): "tally \(tally.text)"
        case .askState: "state"
        case .welcome: "welcome"
        case .stopping: "stopping"
        case .refused(let why): "refused \(why)"
        case .ignored(let why): "ignored \(why)"
        case .state(let state): "state \(state.text)"
        }
    }

    private static func split(_ text: String) -> (first: String, rest: String) {
        let parts = text.split(separator: " ", maxSplits: 1, omittingEmptySubsequences: false)
        return (String(parts.first ?? ""), parts.count > 1 ? String(parts[1]) : "")
    }

    /// Returns `reason` as one line of at most `reasonLimit` bytes. It is never cut inside a character.
    static func shortened(_ reason: String) -> String {
        var short = ""
        var bytes = 0
        for character in reason {
            let printable = character.isNewline ? " " : character
            bytes += printable.utf8.count
            if bytes > reasonLimit { break }
            short.append(printable)
        }
        return short
    }
}

/// The `key=value` pairs of a message, which are separated by spaces. The values of "reason" and
/// "replication_role" may contain spaces, and extend to the end of the line.
struct KeyValueFields {
    private var values: [String: String] = [:]
    private static let longOnes = ["reason", "replication_role"]

    init(_ text: String) {
        var rest = Substring(text)
        while let equals = rest.firstIndex(of: "=") {
            let key = String(rest[..<equals])
            let after = rest[rest.index(after: equals)...]
            let isLong = Self.longOnes.contains(key)
            let end = isLong ? after.endIndex : after.firstIndex(of: " ") ?? after.endIndex
            values[key] = String(after[..<end])
            rest = end == after.endIndex ? "" : after[after.index(after: end)...]
        }
    }

    subscript(key: String) -> String? { values[key] }
    func instant(_ key: String) -> Instant? { number(key).map(Instant.init(nanoseconds:)) }
    func duration(_ key: String) -> Duration? { instant(key).map { $0 - Instant.zero } }

    func number<Number: FixedWidthInteger>(_ key: String) -> Number? { values[key].flatMap { Number($0) } }
}

extension ProxyRoute {
    fileprivate init?(fields: KeyValueFields) {
        guard let epoch: UInt64 = fields.number("epoch"), let host = fields["host"],
            let port: UInt16 = fields.number("port"), let address = SocketAddress(host: host, port: port),
            let validUntil = fields.instant("valid_until"), validUntil >= .zero,
            let cutAfter = fields.duration("cut_after"), cutAfter >= .zero
        else { return nil }
        let target = ProxyTarget(epoch: epoch, address: address)
        self.init(target: target, validUntil: validUntil, cutAfter: cutAfter)
        (clusterID, replicationRole) = (fields["cluster_id"], fields["replication_role"])
        (relaysReplication, keepsSessions) = (fields["replication"] == "relay", fields["sessions"] == "keep")
        (terminatesTLS, isDraining) = (fields["tls"] == "terminate", fields["draining"] != nil)
        rotations = CredentialRotationCounts(text: fields["rotations"])
        (member, proxy) = (fields["member"], fields["proxy"].flatMap { SocketAddress($0) })
        others = (fields["others"] ?? "").split(separator: ",").compactMap { SocketAddress(String($0)) }
        peerProxies = fields["proxies"]?.split(separator: ",").compactMap { SocketAddress(String($0)) }
    }

    fileprivate var text: String {
        let address = "host=\(target.address.host) port=\(target.address.port ?? 0)"
        var text = "epoch=\(target.epoch) \(address) valid_until=\(validUntil.nanoseconds)"
        text += " cut_after=\(cutAfter.nanoseconds)"
        if let clusterID { text += " cluster_id=\(clusterID)" }
        if let member { text += " member=\(member)" }
        if let proxy { text += " proxy=\(proxy)" }
        let others = others.prefix(ProxyControlMessage.othersLimit).map { "\($0)" }
        if !others.isEmpty { text += " others=\(others.joined(separator: ","))" }
        // A list that is too long is left out entirely, because a partial list would leave the sessions of
        // the missing proxies unprotected from encrypted cancel requests. Without a list, the proxy forwards
        // such a request only while commits are being replicated.
        if let peers = peerProxies?.map({ "\($0)" }).joined(separator: ","),
            peers.utf8.count <= ProxyControlMessage.listLimit
        {
            text += " proxies=\(peers)"
        }
        if terminatesTLS { text += " tls=terminate" }
        if isDraining { text += " draining=1" }
        if keepsSessions { text += " sessions=keep" }
        if rotations != CredentialRotationCounts() { text += " rotations=\(rotations.text)" }
        if relaysReplication { text += " replication=relay" }
        if let replicationRole { text += " replication_role=\(replicationRole)" }
        return text
    }
}

extension Sockets {
    /// Reads up to `limit` bytes from a socket without blocking.
    ///
    /// - Returns: the bytes, which are empty if none are available; nil if the connection is closed or has
    ///   failed.
    static func take(from fd: Int32, atMost limit: Int = 512) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: limit)
        switch bytes.withUnsafeMutableBytes({ try? Sockets.read(fd, into: $0) }) {
        case .bytes(let count): return Array(bytes[..<count])
        case .wouldBlock: return []
        case .closed, nil: return nil
        }
    }
}
