/// The classes of client addresses that the rules tell apart (docs/internals/access.md).
///
/// A class is a network without the smaller networks that other rules name. The proxy beside the server
/// connects from the class's alias.
package struct ClientClasses {
    static let range = IPNetwork([127, 128, 0, 0], length: 9)
    /// Limits of the generated lines. Postgres goes through them at each login.
    static let mostLines = 5000
    private static let mostBytes = 400 << 10
    /// No class has this alias, because it ends in 0.
    private static let blankAlias = IPNetwork([127, 128, 1, 0], length: 32)
    /// The proxy's file while the rules need no classes. With it, no client waits for the first ones.
    static let blank = IPNetwork.everywhere.map { "\($0) \(blankAlias.host)\n" }.joined()

    /// Sorted by network.
    private(set) var classes: [(network: IPNetwork, alias: IPNetwork)] = []
    /// A refusal of the blank alias, each rule for the aliases of its networks, and a refusal of all aliases.
    private(set) var hbaLines: [String] = []
    var loopback = LoopbackClasses()

    package static func file(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/client-classes"
    }

    package init(_ rules: [HBARule], _ own: OwnNetworks) throws(AccessError) {
        let networks = Set(IPNetwork.everywhere + rules.flatMap { $0.networks(own) }).sorted()
        var taken: Set<IPNetwork> = []
        for (index, network) in networks.enumerated() {
            // The alias depends on exactly the addresses of the class, so it never changes its meaning.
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

    /// An ident server would name the user of the proxy, so such a rule rejects.
    static func line(of rule: HBARule, for alias: IPNetwork) -> String {
        ClientRules.marked(rule.text(from: alias, rejecting: rule.method == "ident"), rule.line)
    }

    /// The alias of the narrowest class that has the whole network.
    func alias(of network: IPNetwork) -> IPNetwork? { classes.last { $0.network.contains(network) }?.alias }

    static func alias(_ name: String, besides taken: inout Set<IPNetwork>) -> IPNetwork {
        var name = name
        while !taken.insert(alias(name)).inserted { name += "+" }
        return alias(name)
    }

    /// FNV-1a. The last byte is never 0 or 255, so no alias is a broadcast address.
    private static func alias(_ name: String) -> IPNetwork {
        let hash = name.utf8.reduce(UInt32(2_166_136_261)) { ($0 ^ UInt32($1)) &* 16_777_619 }
        let (high, middle) = (UInt8(truncatingIfNeeded: hash >> 24), UInt8(truncatingIfNeeded: hash >> 16))
        return IPNetwork([127, 128 | high, middle, UInt8(1 + (hash & 0xFFFF) % 254)], length: 32)
    }

    static func refusal(of aliases: IPNetwork) -> String {
        "host  all,replication  all  \(aliases)  reject"
    }

    /// The file that the proxy reads.
    package var text: String { classes.map { "\($0.network) \($0.alias.host)\n" }.joined() }

    /// The lines that keep the former rules for the aliases that the proxy still uses and these classes lack.
    ///
    /// - Parameters:
    ///   - former: the proxy's present files.
    ///   - generated: the present lines for aliases.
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
                guard ClientRules.origin(of: rule.line) != nil, size < Self.mostBytes else { break }
                lines.append(rule.text(from: alias) + "  #" + (rule.line.comment ?? ""))
                size += lines[lines.count - 1].utf8.count
            }
            lines.append(Self.refusal(of: alias))
        }
        return lines
    }
}
