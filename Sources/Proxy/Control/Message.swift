internal import Platform

/// What agent and proxy say to each other: one line of text per packet.
///
///     hello <session> <cluster>          agent: from now on my directives count
///     route epoch= host= port= valid_until= cut_after=
///     aliased route …                    Postgres must learn the clients' addresses
///     hold reason=<rest of the line>
///     hop node= server= entry= keys=     see `HopSettings`
///     reads route … | reads hold …       the same for sessions that only read
///     ask <id> <question>                proxy: see `ProxyQuestion`
///     answer <id> <answer>               agent
///     state                              anybody: how are you?
///     list <start>                       anybody; answered `clients <client> …`, at the end without any
///     sessions step= epoch= timeout=     see `SessionOrder`; answered `tally key=value …`
///     welcome | refused <why> | ignored <why> | state key=value …
enum Message: Equatable {
    case hello(session: UInt64, cluster: String)
    case directive(ProxyDirective)
    case readDirective(ProxyDirective)
    case ask(id: UInt64, ProxyQuestion)
    case answer(id: UInt64, ProxyAnswer)
    case hop(HopSettings)
    case askClients(from: Int)
    case clients([ProxiedClient])
    case order(SessionOrder)
    case tally(SessionTally)
    case askState
    case welcome
    case refused(String)
    case ignored(String)
    case state(ProxyState)

    /// The longest packet; a longer one is not understood.
    static let limit = 2048
    /// The longest reason of a hold, in bytes; the rest is cut off.
    static let reasonLimit = 512
    /// How many others a route names at most.
    static let othersLimit = 24
    /// The longest list of proxies, hosts or ports in a line, in bytes.
    static let listLimit = 1500

    /// Reads an answer that ends with a verifier, and makes no copy of that.
    init?(admission packet: ArraySlice<UInt8>) {
        guard packet.starts(with: "answer ".utf8), let space = packet.lastIndex(of: UInt8(ascii: " ")),
            case .answer(let id, .admission(let end, nil)) = Message(
                String(decoding: packet[..<space], as: UTF8.self))
        else { return nil }
        self = .answer(id: id, .admission(historyEnd: end, verifier: Verifier(bytes: packet[(space + 1)...])))
    }

    init?(_ text: String) {
        let (verb, rest) = Self.split(text)
        switch verb {
        case "hello":
            let (session, cluster) = Self.split(rest)
            guard let session = UInt64(session), !cluster.isEmpty else { return nil }
            self = .hello(session: session, cluster: cluster)
        case "route":
            guard let route = ProxyRoute(fields: Fields(rest)) else { return nil }
            self = .directive(.route(route))
        // This is a verb and no field, so that a proxy of release 0.2 refuses the route and fails closed.
        case "aliased":
            let (second, fields) = Self.split(rest)
            guard second == "route", var route = ProxyRoute(fields: Fields(fields)) else { return nil }
            route.keepsAddresses = true
            self = .directive(.route(route))
        case "hop":
            guard let settings = HopSettings(fields: Fields(rest)) else { return nil }
            self = .hop(settings)
        case "list":
            guard let start = Int(rest), start >= 0 else { return nil }
            self = .askClients(from: start)
        case "clients": self = .clients(rest.split(separator: " ").compactMap(ProxiedClient.init(word:)))
        case "hold":
            guard rest.hasPrefix("reason=") else { return nil }
            self = .directive(.hold(reason: String(rest.dropFirst("reason=".count))))
        case "reads":
            guard case .directive(let directive) = Message(rest) else { return nil }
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
            guard let order = SessionOrder(rest) else { return nil }
            self = .order(order)
        case "tally":
            guard let tally = SessionTally(rest) else { return nil }
            self = .tally(tally)
        case "state" where rest.isEmpty: self = .askState
        case "state":
            guard let state = ProxyState(fields: Fields(rest)) else { return nil }
            self = .state(state)
        case "welcome": self = .welcome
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
        case .readDirective(let directive): "reads \(Message.directive(directive).text)"
        case .ask(let id, let question): "ask \(id) \(question.text)"
        case .answer(let id, let answer): "answer \(id) \(answer.text)"
        case .order(let order): "sessions \(order.text)"
        case .tally(let tally): "tally \(tally.text)"
        case .askState: "state"
        case .welcome: "welcome"
        case .refused(let why): "refused \(why)"
        case .ignored(let why): "ignored \(why)"
        case .state(let state): "state \(state.text)"
        }
    }

    private static func split(_ text: String) -> (first: String, rest: String) {
        let parts = text.split(separator: " ", maxSplits: 1, omittingEmptySubsequences: false)
        return (String(parts.first ?? ""), parts.count > 1 ? String(parts[1]) : "")
    }

    /// One line of at most `reasonLimit` bytes, cut between characters.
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

/// `key=value` pairs; the value of "reason" or "replication_role" is the rest of the line.
struct Fields {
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
    fileprivate init?(fields: Fields) {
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
        rotations = Rotations(text: fields["rotations"])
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
        let others = others.prefix(Message.othersLimit).map { "\($0)" }
        if !others.isEmpty { text += " others=\(others.joined(separator: ","))" }
        // A partial list would leave sessions unprotected. Without any list the proxy takes the careful way.
        if let peers = peerProxies?.map({ "\($0)" }).joined(separator: ","),
            peers.utf8.count <= Message.listLimit
        {
            text += " proxies=\(peers)"
        }
        if terminatesTLS { text += " tls=terminate" }
        if isDraining { text += " draining=1" }
        if keepsSessions { text += " sessions=keep" }
        if rotations != Rotations() { text += " rotations=\(rotations.text)" }
        if relaysReplication { text += " replication=relay" }
        if let replicationRole { text += " replication_role=\(replicationRole)" }
        return text
    }
}

extension Sockets {
    /// - Returns: what is there, which may be nothing; nil when the connection is closed or broken.
    static func take(from fd: Int32, atMost limit: Int = 512) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: limit)
        switch bytes.withUnsafeMutableBytes({ try? Sockets.read(fd, into: $0) }) {
        case .bytes(let count): return Array(bytes[..<count])
        case .wouldBlock: return []
        case .closed, nil: return nil
        }
    }
}
