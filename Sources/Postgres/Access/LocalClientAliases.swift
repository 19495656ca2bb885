internal import Platform
internal import Supervision

/// Assigns alias addresses to local clients, which reach a member's proxy over loopback or over the proxy's
/// Unix socket (docs/internals/access.md: Local clients of a member without data).
///
/// An *alias* is a loopback address from which the proxy connects to Postgres, so that pg_hba.conf can tell
/// which *class* (range of client addresses, see `ClientAddressClasses`) the client belongs to. A local
/// client of a member without Postgres belongs to two classes: that of its loopback address, and that of the
/// member's own address. Such a client gets a separate alias, which has the rules of both classes.
package struct LocalClientAliases {
    private static let mostBytes = 100 << 10

    /// The contents of the file that the proxy reads. Each line has a member name, a loopback network and an
    /// alias.
    private(set) var text = ""
    /// The pg_hba.conf lines for the aliases that this type adds to those of `ClientAddressClasses`. The
    /// rules for each alias are followed by a `reject` line for that alias.
    private(set) var hbaLines: [String] = []

    package static func file(_ instance: PostgresInstance) -> String {
        instance.runtimeDirectory + "/loopback-classes"
    }

    init() {}

    init(
        _ classes: ClientAddressClasses, _ rules: [HBARule], _ own: ResolvedNetworks,
        _ cluster: ManagedConfiguration
    ) {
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
                // The alias is a hash of exactly the classes that it combines, so the same alias never comes
                // to mean a different set of clients.
                let name = "local \(ordinary) \(machine.compactMap(classes.alias))"
                let alias = aliases[name] ?? ClientAddressClasses.alias(name, besides: &taken)
                text += "\(member) \(network) \(alias.host)\n"
                guard aliases.updateValue(alias, forKey: name) == nil else { continue }
                let lines = rules.filter { $0.applies(to: network, on: machine, own) }
                    .map { ClientAddressClasses.line(of: $0, for: alias) }
                size += lines.reduce(0) { $0 + $1.utf8.count }
                hbaLines += (size <= Self.mostBytes ? lines : []) + [ClientAddressClasses.refusal(of: alias)]
            }
        }
        guard size > Self.mostBytes else { return }
        Log.error(
            "local clients are refused on some members that have a proxy but no Postgres. The agent "
                + "repeats the access rules in this member's pg_hba.conf for those clients, and the "
                + "repeated lines exceed the limit of \(Self.mostBytes >> 10) kB. Use fewer access rules"
        )
    }

    /// Returns the alias that the proxy would use for `client` on `member`, given the contents of the proxy's
    /// file in `text`. Returns nil if no line of the file matches.
    static func alias(of client: IPNetwork, on member: String, in text: String) -> IPNetwork? {
        let words = text.split(separator: "\n").map { $0.split(separator: " ").map(String.init) }
        let holding = Set((0...client.length).map { IPNetwork(client.bytes, length: $0).description })
        return words.last { $0.count == 3 && $0[0] == member && holding.contains($0[1]) }
            .flatMap { IPNetwork(address: $0[2]) }
    }
}

extension HBARule {
    /// Whether the rule's method relies on the client's machine instead of on credentials from the client.
    var trustsMachine: Bool { ["trust", "ident", "peer"].contains(method) }

    /// Whether the rule applies to a client that connects from `loopback` to a member without Postgres.
    /// `machine` holds that member's own addresses. A `trust` or `ident` rule for a loopback address does not
    /// apply, because the client is not on the machine that runs Postgres.
    fileprivate func applies(to loopback: IPNetwork, on machine: [IPNetwork], _ own: ResolvedNetworks) -> Bool
    {
        address == .all
            || networks(own).contains { network in
                machine.contains { network.contains($0) } || !trustsMachine && network.contains(loopback)
            }
    }
}
