/// Divides client addresses into the classes that the access rules distinguish, so that rules with addresses
/// also work for clients behind the proxy (docs/internals/access.md).
///
/// A *class* is a network that a rule names, minus the smaller networks that other rules name. Each class has
/// an *alias*, which is a loopback address. The proxy on the server's machine connects to Postgres from the
/// alias of the client's class, and the generated pg_hba.conf repeats each rule for the aliases that the rule
/// covers.
package struct ClientAddressClasses {
    /// The loopback range from which all aliases are taken.
    static let range = IPNetwork([127, 128, 0, 0], length: 9)
    /// The maximum number of generated pg_hba.conf lines. The number and the total size (`mostBytes`) are
    /// limited because Postgres scans these lines at every login.
    static let mostLines = 5000
    private static let mostBytes = 400 << 10
    /// The alias that all clients get while the rules need no classes. It cannot collide with the alias of a
    /// class, because its last byte is 0.
    private static let blankAlias = IPNetwork([127, 128, 1, 0], length: 32)
    /// The contents of the proxy's class file while the rules need no classes: all addresses map to
    /// `blankAlias`. Without a file, a proxy that begins to use aliases would make clients wait until the
    /// first classes are written.
    static let blank = IPNetwork.everywhere.map { "\($0) \(blankAlias.host)\n" }.joined()

    /// The network and the alias of each class, sorted by network.
    private(set) var classes: [(network: IPNetwork, alias: IPNetwork)] = []
    /// The generated pg_hba.conf lines. They begin with a `reject` for `blankAlias`, then repeat each rule
    /// for the aliases of the rule's networks, and end with a `reject` for the whole alias range.
    private(set) var hbaLines: [String] = []
    var loopback = LocalClientAliases()

    package static func file(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/client-classes"
    }

    package init(_ rules: [HBARule], _ own: ResolvedNetworks) throws(AccessError) {
        let networks = Set(IPNetwork.everywhere + rules.flatMap { $0.networks(own) }).sorted()
        var taken: Set<IPNetwork> = []
        for (index, network) in networks.enumerated() {
            // The alias is a hash of exactly the addresses in the class, so the same alias never comes to
            // mean a different set of clients.
            var holes: [IPNetwork] = []
            for inner in networks[(index + 1)...].prefix(while: network.contains)
            where holes.last?.contains(inner) != true { holes.append(inner) }
            let name = ([network] + holes).map(\.description).joined(separator: " ")
            classes.append((network, Self.alias(name, besides: &taken)))
        }
        var size = 0
        for rule in rules {
            let named = rule.networks(own)
            let aliases =
                rule.address == .all
                ? [Self.range]
                : classes.filter { one in named.contains { $0.contains(one.network) } }.map(\.alias)
            for alias in aliases {
                let text = Self.line(of: rule, for: alias)
                size += text.utf8.count
                hbaLines.append(text)
            }
            guard hbaLines.count <= Self.mostLines, size <= Self.mostBytes else {
                throw AccessError(
                    line: rule.line.number,
                    "the generated pg_hba.conf would have more than \(Self.mostLines) lines or "
                        + "\(Self.mostBytes) bytes. Matriarch repeats a rule for each network in your "
                        + "rules that lies inside that rule's address range. Write `all` as the "
                        + "address in rules that apply to all clients, or name fewer networks"
                )
            }
        }
        hbaLines = [Self.refusal(of: Self.blankAlias)] + hbaLines + [Self.refusal(of: Self.range)]
    }

    /// Returns the pg_hba.conf line that applies `rule` to `alias`. An `ident` rule becomes a `reject`,
    /// because the ident server would report the proxy's system user instead of the client's.
    static func line(of rule: HBARule, for alias: IPNetwork) -> String {
        ParsedAccessRules.marked(rule.text(from: alias, rejecting: rule.method == "ident"), rule.line)
    }

    /// Returns the alias of the narrowest class whose network contains all of `network`.
    func alias(of network: IPNetwork) -> IPNetwork? { classes.last { $0.network.contains(network) }?.alias }

    static func alias(_ name: String, besides taken: inout Set<IPNetwork>) -> IPNetwork {
        var name = name
        while !taken.insert(alias(name)).inserted { name += "+" }
        return alias(name)
    }

    /// Derives an alias from the FNV-1a hash of `name`. The last byte is never 0 or 255, so no alias is a
    /// broadcast address.
    private static func alias(_ name: String) -> IPNetwork {
        let hash = name.utf8.reduce(UInt32(2_166_136_261)) { ($0 ^ UInt32($1)) &* 16_777_619 }
        let (high, middle) = (UInt8(truncatingIfNeeded: hash >> 24), UInt8(truncatingIfNeeded: hash >> 16))
        return IPNetwork([127, 128 | high, middle, UInt8(1 + (hash & 0xFFFF) % 254)], length: 32)
    }

    static func refusal(of aliases: IPNetwork) -> String {
        "host  all,replication  all  \(aliases)  reject"
    }

    /// The contents of the class file that the proxy reads. Each line has a network and its alias.
    package var text: String { classes.map { "\($0.network) \($0.alias.host)\n" }.joined() }

    /// Returns pg_hba.conf lines that keep the old rules in effect for obsolete aliases during a change of
    /// rules. An alias is obsolete if the proxy still uses it but the new classes do not include it.
    ///
    /// - Parameters:
    ///   - former: The current contents of the proxy's class files.
    ///   - generated: The rules for aliases in the current generated pg_hba.conf.
    func formerLines(of former: String, in generated: [HBARule]) -> [String] {
        func aliases(in text: String) -> [IPNetwork] {
            text.split(separator: "\n")
                .compactMap { $0.split(separator: " ").last.flatMap { IPNetwork(address: String($0)) } }
        }
        var known = Set(aliases(in: text + loopback.text))
        let gone = aliases(in: former).filter { known.insert($0).inserted }
        var (lines, size): ([String], Int) = ([], 0)
        for alias in gone {
            for rule in generated
            where rule.address == .network(alias) || rule.address == .network(Self.range) {
                guard ParsedAccessRules.origin(of: rule.line) != nil, size < Self.mostBytes else { break }
                lines.append(rule.text(from: alias) + "  #" + (rule.line.comment ?? ""))
                size += lines[lines.count - 1].utf8.count
            }
            lines.append(Self.refusal(of: alias))
        }
        return lines
    }
}
