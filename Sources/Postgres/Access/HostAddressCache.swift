package import Platform
internal import Synchronization

/// A cache of DNS results for members' host names and for the host names in access rules
/// (docs/internals/access.md: Host names).
///
/// Each name is resolved on its own thread, so that an unresponsive name server cannot delay a failover.
package enum HostAddressCache {
    /// The resolved addresses, keyed by host name.
    typealias AddressesByHostName = [String: [IPNetwork]]

    /// The prefix of a cache key that is a member's `node_address`. Unlike a name in an access rule, a
    /// member's name needs no confirmation by reverse DNS.
    static let memberMark = "member "
    static let mostNames = 64
    private static let mostAddresses = 64
    private static let interval = Duration.seconds(10)
    /// How long a caller waits for the first DNS answer for a name. Until that answer arrives, the name
    /// matches no client.
    private static let firstWait = Duration.seconds(2)
    /// How long a cache entry is kept after its name was last requested.
    private static let retention = Duration.seconds(60)

    /// The cached addresses of one host name, and the timers of their refresh.
    private struct Entry {
        var addresses: [IPNetwork] = []
        var awaitedUntil = Deadline.after(firstWait)
        var keptUntil = Deadline.zero
        /// The time at which the next DNS lookup is due. It is nil while a lookup is running.
        var nextLookUp: Instant? = .zero
    }

    private static let entries = Mutex<[String: Entry]>([:])
    /// The DNS results with which the generated pg_hba.conf was last written, keyed by data directory.
    private static let written = Mutex<[String: AddressesByHostName]>([:])

    /// The last successful DNS results for members' host names. A new cache entry uses these results until
    /// its own lookup succeeds.
    private static let remembered = Mutex<AddressesByHostName>([:])

    /// Seeds the cache with the members' addresses that an earlier run of the agent resolved.
    package static func remember(_ members: [String: [SocketAddress]]) {
        remembered.withLock { table in
            for (name, found) in members { table[memberMark + name] = networks(found) }
        }
    }

    /// Returns the numeric addresses of a member's `node_address`. The result is empty if the host name has
    /// never been resolved.
    package static func ofMember(at host: String) -> [String] {
        var own = ResolvedNetworks()
        own.resolve(members: [host])
        return own.numeric(host)
    }

    /// Returns the `host` and `hostaddr` parameters with which libpq can connect to a member without a DNS
    /// lookup of its own. Only `host` is returned if the address is numeric or has never been resolved.
    static func parameters(ofMemberAt host: String) -> [String: String] {
        let addresses = ofMember(at: host)
        if addresses.isEmpty || addresses == [host] { return ["host": host] }
        return [
            "host": addresses.map { _ in host }.joined(separator: ","),
            "hostaddr": addresses.joined(separator: ","),
        ]
    }

    static func table(of names: Set<String>) -> AddressesByHostName {
        guard !names.isEmpty else { return [:] }
        _ = renew(names)
        _ = Deadline.poll(for: firstWait, every: .milliseconds(2)) {
            entries.withLock { all in names.allSatisfy { all[$0]?.awaitedUntil.isPast ?? true } }
        }
        return renew(names)
    }

    static func lastWritten(for instance: PostgresInstance) -> AddressesByHostName {
        written.withLock { $0[instance.dataDirectory] ?? [:] }
    }

    static func noteWritten(_ table: AddressesByHostName, for instance: PostgresInstance) {
        written.withLock { $0[instance.dataDirectory] = table }
    }

    /// Whether a host name now resolves to other addresses than those in the generated pg_hba.conf. This call
    /// does not block.
    static func hasDrifted(_ instance: PostgresInstance) -> Bool {
        let table = lastWritten(for: instance)
        return !table.isEmpty && renew(Set(table.keys)) != table
    }

    /// Starts the DNS lookups that are due for `names`, and returns the cached addresses without waiting for
    /// the lookups.
    private static func renew(_ names: Set<String>) -> AddressesByHostName {
        var (table, due): (AddressesByHostName, [String]) = ([:], [])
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
                try Thread.start(name: "host-name") { handleLookupResult(lookUp(name), of: name) }.detach()
            } catch {
                Log.warning(
                    "the host name \(name) in the access rules could not be looked up",
                    [("error", "\(error)")])
                handleLookupResult(nil, of: name)
            }
        }
        return table
    }

    private static func firstEntry(of name: String) -> Entry {
        remembered.withLock { $0[name] }.map { Entry(addresses: $0, awaitedUntil: .zero) } ?? Entry()
    }

    private static func networks(_ found: [SocketAddress]) -> [IPNetwork] {
        let all = found.compactMap { IPNetwork(address: $0.host)?.unmapped }
        return Array(all.filter { !ClientAddressClasses.range.contains($0) }.sorted().prefix(mostAddresses))
    }

    private static func lookUp(_ name: String) -> [SocketAddress]? {
        guard name.hasPrefix(memberMark) else { return Resolver.confirmedAddresses(of: name) }
        let answer = Resolver.addresses(of: String(name.dropFirst(memberMark.count)), port: 0)
        return answer.failure == nil ? answer.addresses : nil
    }

    /// Stores the result of a DNS lookup of `name`, and schedules the next lookup.
    ///
    /// - Parameter found: The resolved addresses, or nil if the lookup failed. After a failure the previous
    ///   addresses are kept.
    private static func handleLookupResult(_ found: [SocketAddress]?, of name: String) {
        let addresses = found.map(networks)
        if let addresses, name.hasPrefix(memberMark) { remembered.withLock { $0[name] = addresses } }
        entries.withLock { all in
            if let addresses { all[name]?.addresses = addresses }
            all[name]?.awaitedUntil = .zero
            all[name]?.nextLookUp = Deadline.after(interval)
        }
    }
}
