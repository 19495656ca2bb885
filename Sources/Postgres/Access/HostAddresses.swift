package import Platform
internal import Synchronization

/// The addresses that the host names of members and in access rules stand for
/// (docs/internals/access.md: Host names).
///
/// Each name is looked up on a thread of its own, so that a silent name server delays no failover.
package enum HostAddresses {
    typealias Table = [String: [IPNetwork]]

    /// Stands before a name that is a member's `node_address`, and so needs no reverse look-up.
    static let memberMark = "member "
    static let mostNames = 64
    private static let mostAddresses = 64
    private static let interval = Duration.seconds(10)
    /// The first answer for a name is awaited for this long. Until it comes, the name matches no client.
    private static let firstWait = Duration.seconds(2)
    /// A name that nobody has asked about for this long begins anew.
    private static let retention = Duration.seconds(60)

    private struct Entry {
        var addresses: [IPNetwork] = []
        var awaitedUntil = Deadline.after(firstWait)
        var keptUntil = Deadline.zero
        /// Nil during a look-up.
        var nextLookUp: Instant? = .zero
    }

    private static let entries = Mutex<[String: Entry]>([:])
    /// What the generated pg_hba of each data directory was written with.
    private static let written = Mutex<[String: Table]>([:])

    /// The last good answers for members' names, which count until a look-up succeeds.
    private static let remembered = Mutex<Table>([:])

    /// Takes the answers that an earlier agent has had.
    package static func remember(_ members: [String: [SocketAddress]]) {
        remembered.withLock { table in
            for (name, found) in members { table[memberMark + name] = networks(found) }
        }
    }

    /// The numeric addresses of a member's `node_address`; none when its name was never resolved.
    package static func ofMember(at host: String) -> [String] {
        var own = OwnNetworks()
        own.resolve(members: [host])
        return own.numeric(host)
    }

    /// The parameters with which libpq reaches a member without a name server.
    static func parameters(ofMemberAt host: String) -> [String: String] {
        let addresses = ofMember(at: host)
        if addresses.isEmpty || addresses == [host] { return ["host": host] }
        return [
            "host": addresses.map { _ in host }.joined(separator: ","),
            "hostaddr": addresses.joined(separator: ","),
        ]
    }

    static func table(of names: Set<String>) -> Table {
        guard !names.isEmpty else { return [:] }
        _ = renew(names)
        _ = Deadline.poll(for: firstWait, every: .milliseconds(2)) {
            entries.withLock { all in names.allSatisfy { all[$0]?.awaitedUntil.isPast ?? true } }
        }
        return renew(names)
    }

    static func lastWritten(for instance: PostgresInstance) -> Table {
        written.withLock { $0[instance.dataDirectory] ?? [:] }
    }

    static func noteWritten(_ table: Table, for instance: PostgresInstance) {
        written.withLock { $0[instance.dataDirectory] = table }
    }

    /// Whether a name in the generated pg_hba has other addresses now. This call does not wait.
    static func hasDrifted(_ instance: PostgresInstance) -> Bool {
        let table = lastWritten(for: instance)
        return !table.isEmpty && renew(Set(table.keys)) != table
    }

    /// Begins the look-ups that are due, and returns what is known so far.
    private static func renew(_ names: Set<String>) -> Table {
        var (table, due): (Table, [String]) = ([:], [])
        entries.withLock { all in
            all = all.filter { !$0.value.keptUntil.isPast || $0.value.nextLookUp == nil }
            for name in names {
                var entry = all[name] ?? firstEntry(of: name)
                entry.keptUntil = Deadline.after(retention)
                if entry.nextLookUp?.isPast == true {
                    entry.nextLookUp = nil
                    due.append(name)
                }
                (all[name], table[name]) = (entry, entry.addresses)
            }
        }
        for name in due {
            do {
                try Thread.start(name: "host-name") { take(lookUp(name), of: name) }.detach()
            } catch {
                Log.warning(
                    "the host name \(name) in the access rules could not be looked up",
                    [("error", "\(error)")])
                take(nil, of: name)
            }
        }
        return table
    }

    private static func firstEntry(of name: String) -> Entry {
        remembered.withLock { $0[name] }.map { Entry(addresses: $0, awaitedUntil: .zero) } ?? Entry()
    }

    private static func networks(_ found: [SocketAddress]) -> [IPNetwork] {
        let all = found.compactMap { IPNetwork(address: $0.host)?.unmapped }
        return Array(all.filter { !ClientClasses.range.contains($0) }.sorted().prefix(mostAddresses))
    }

    private static func lookUp(_ name: String) -> [SocketAddress]? {
        guard name.hasPrefix(memberMark) else { return Resolver.confirmedAddresses(of: name) }
        let answer = Resolver.addresses(of: String(name.dropFirst(memberMark.count)), port: 0)
        return answer.failure == nil ? answer.addresses : nil
    }

    /// - Parameter found: nil keeps the last answer.
    private static func take(_ found: [SocketAddress]?, of name: String) {
        let addresses = found.map(networks)
        if let addresses, name.hasPrefix(memberMark) { remembered.withLock { $0[name] = addresses } }
        entries.withLock { all in
            if let addresses { all[name]?.addresses = addresses }
            all[name]?.awaitedUntil = .zero
            all[name]?.nextLookUp = Deadline.after(interval)
        }
    }
}
