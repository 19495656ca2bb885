internal import Platform
internal import Supervision

/// The aliases of the clients that reach a member's proxy by loopback or its Unix socket
/// (docs/internals/access.md: Local clients of a member without data).
package struct LoopbackClasses {
    private static let mostBytes = 100 << 10

    /// The file that the proxy reads: a member, a network and an alias on each line.
    private(set) var text = ""
    /// The rules for each alias that no ordinary class has, and its refusal.
    private(set) var hbaLines: [String] = []

    package static func file(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/loopback-classes"
    }

    init() {}

    init(_ classes: ClientClasses, _ rules: [HBARule], _ own: OwnNetworks, _ cluster: ManagedConfiguration) {
        let narrower = classes.classes.map(\.network).filter(\.isLoopback)
        let networks = Set(IPNetwork.loopback + narrower).sorted()
        var taken = Set(classes.classes.map(\.alias))
        var (aliases, size): ([String: IPNetwork], Int) = ([:], 0)
        for member in cluster.memberNames {
            let machine = cluster.membersWithoutData[member].map(own.addresses)
            for network in networks {
                guard let ordinary = classes.alias(of: network) else { continue }
                guard let machine else {
                    text += "\(member) \(network) \(ordinary.host)\n"
                    continue
                }
                // The alias depends on exactly the classes that it unites, so it never changes its meaning.
                let name = "local \(ordinary) \(machine.compactMap(classes.alias))"
                let alias = aliases[name] ?? ClientClasses.alias(name, besides: &taken)
                text += "\(member) \(network) \(alias.host)\n"
                guard aliases.updateValue(alias, forKey: name) == nil else { continue }
                let lines = rules.filter { $0.applies(to: network, on: machine, own) }
                    .map { ClientClasses.line(of: $0, for: alias) }
                size += lines.reduce(0) { $0 + $1.utf8.count }
                hbaLines += (size <= Self.mostBytes ? lines : []) + [ClientClasses.refusal(of: alias)]
            }
        }
        guard size > Self.mostBytes else { return }
        Log.error(
            "local clients are refused on some members that have a proxy but no Postgres. The agent "
                + "repeats the access rules in this member's pg_hba.conf for those clients, and the "
                + "repeated lines exceed the limit of \(Self.mostBytes >> 10) kB. Use fewer access rules"
        )
    }

    /// The alias that the proxy takes from this file.
    static func alias(of client: IPNetwork, on member: String, in text: String) -> IPNetwork? {
        let words = text.split(separator: "\n").map { $0.split(separator: " ").map(String.init) }
        let holding = Set((0...client.length).map { IPNetwork(client.bytes, length: $0).description })
        return words.last { $0.count == 3 && $0[0] == member && holding.contains($0[1]) }
            .flatMap { IPNetwork(address: $0[2]) }
    }
}

extension HBARule {
    /// The client's machine vouches for it, and the client proves nothing.
    var trustsMachine: Bool { ["trust", "ident", "peer"].contains(method) }

    /// Whether the rule is for a loopback client of a member without data, which has these addresses.
    fileprivate func applies(to loopback: IPNetwork, on machine: [IPNetwork], _ own: OwnNetworks) -> Bool {
        address == .all
            || networks(own).contains { network in
                machine.contains { network.contains($0) } || !trustsMachine && network.contains(loopback)
            }
    }
}
