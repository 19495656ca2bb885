/// A parsed rule of pg_hba.conf. This type knows which connections the rule matches. Validating the rule's
/// authentication options is left to Postgres.
package struct HBARule {
    /// The connection type, which is the first field of a rule.
    package enum ConnectionType: String, CaseIterable {
        case local, host, hostssl, hostnossl, hostgssenc, hostnogssenc

        /// Whether this connection type matches a TCP connection that has no GSSAPI encryption. `tls` says
        /// whether the connection uses TLS.
        func matches(tls: Bool) -> Bool {
            switch self {
            case .local, .hostgssenc: false
            case .host, .hostnogssenc: true
            case .hostssl: tls
            case .hostnossl: !tls
            }
        }
    }

    enum Address: Equatable {
        case all, samehost, samenet
        case network(IPNetwork)
        case name(String)
    }

    package let line: AccessLine
    package let kind: ConnectionType
    /// The rule's client address field. It is nil for a `local` rule.
    let address: Address?
    /// The fields after the address: the authentication method, followed by its options.
    private let tail: [[AccessFileToken]]

    var databases: [AccessFileToken] { line.fields[1] }
    var users: [AccessFileToken] { line.fields[2] }
    package var method: String { tail[0][0].value }
    var options: [AccessFileToken] { Array(tail.dropFirst().joined()) }
    package var isReject: Bool { method == "reject" }
    var hostName: String? { if case .name(let name) = address { name.lowercased() } else { nil } }

    private static let methods = [
        "trust", "reject", "scram-sha-256", "md5", "password", "gss", "sspi", "ident", "peer", "ldap",
        "radius",
        "cert", "pam", "bsd", "oauth",
    ]

    package static func all(in text: String) throws(AccessError) -> [HBARule] {
        var rules: [HBARule] = []
        for line in try AccessLine.all(in: text) where !line.fields.isEmpty {
            rules.append(try HBARule(line))
        }
        return rules
    }

    init(_ line: AccessLine) throws(AccessError) {
        func wrong(_ reason: String) -> AccessError { AccessError(line: line.number, reason) }
        guard line.fields[0].count == 1, let kind = ConnectionType(rawValue: line.fields[0][0].value) else {
            // The error message does not repeat the invalid word, because the word may be the end of a
            // password that was wrapped onto a line of its own.
            let kinds = ConnectionType.allCases.map(\.rawValue).joined(separator: ", ")
            throw wrong("invalid connection type: a rule begins with one of \(kinds)")
        }
        let form = "\(kind) DATABASE USER \(kind == .local ? "" : "ADDRESS ")METHOD [OPTIONS]"
        guard line.fields.count >= (kind == .local ? 4 : 5) else {
            throw wrong("a field is missing: the form is \(form)")
        }
        var rest = line.fields.dropFirst(3)
        address = kind == .local ? nil : try Self.address(from: &rest, line: line.number)
        guard let method = rest.first else { throw wrong("the method is missing: the form is \(form)") }
        guard method.count == 1, Self.methods.contains(method[0].value) else {
            throw wrong(
                "invalid authentication method \"\(method.map(\.name).joined(separator: ","))\": the form is "
                    + "\(form), where METHOD is one of \(Self.methods.joined(separator: ", "))")
        }
        guard rest.dropFirst().joined().allSatisfy({ $0.setting != nil }) else {
            throw wrong("an option is not NAME=VALUE: put a value with spaces or commas in double quotes")
        }
        (self.line, self.kind, tail) = (line, kind, Array(rest))
    }

    private static func address(
        from rest: inout ArraySlice<[AccessFileToken]>, line: Int
    ) throws(AccessError) -> Address {
        let field = rest.removeFirst()
        guard field.count == 1 else {
            throw AccessError(
                line: line, "a rule may have only one address: write a separate line for each address")
        }
        let word = field[0]
        if word.isKeyword("all") { return .all }
        if word.isKeyword("samehost") { return .samehost }
        if word.isKeyword("samenet") { return .samenet }
        let parts = word.value.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let host = IPNetwork(address: String(parts[0]))
        if parts.count == 2 {
            guard let host, let length = Int(parts[1]), (0...host.length).contains(length) else {
                throw AccessError(
                    line: line,
                    "invalid address \"\(word.name)\": write an address such as 10.1.0.0/16 or fd00::/64"
                )
            }
            return .network(IPNetwork(host.bytes, length: length))
        }
        guard let host else { return .name(word.name) }
        guard let next = rest.popFirst(), next.count == 1, let mask = IPNetwork(address: next[0].value) else {
            throw AccessError(line: line, "the address \(word.value) has no mask: write \(host)")
        }
        guard let network = IPNetwork(host.bytes, mask: mask.bytes) else {
            throw AccessError(
                line: line,
                "the mask \(next[0].value) is not contiguous, or is not of the same IP version as the "
                    + "address: write a line "
                    + "for each network, such as 10.1.0.0/16")
        }
        return .network(network)
    }

    /// Returns the client networks that the rule matches. The result is empty for a `local` rule.
    func networks(_ own: ResolvedNetworks) -> [IPNetwork] {
        switch address {
        case .all: IPNetwork.everywhere
        case .samehost: own.hosts
        case .samenet: own.subnets
        case .network(let network): [network]
        case .name: hostName.flatMap { own.named[$0] } ?? []
        case nil: []
        }
    }

    /// Returns a warning message if the rule's host name resolves to no usable address, and nil otherwise.
    package func unmatchedName(_ own: ResolvedNetworks) -> String? {
        guard let hostName, networks(own).isEmpty else { return nil }
        return "\(hostName) matches no client: none of its addresses resolves back to this name in reverse "
            + "DNS"
    }

    /// Returns the rule as one line without its comment, with `address` in place of the rule's own address.
    /// If `rejecting` is true, the method is replaced by `reject`.
    package func text(from address: IPNetwork, rejecting: Bool = false) -> String {
        let head = AccessLine.text(of: Array(line.fields[..<3]))
        return "\(head)  \(address)  \(rejecting ? "reject" : AccessLine.text(of: tail))"
    }
}
