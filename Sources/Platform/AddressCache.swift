/// A cache, kept in a file, of the addresses that each host name last resolved to. With this cache, an agent
/// that starts while DNS is down can still find its peers.
///
/// Each line of the file holds a host name, followed by its addresses. Nothing depends on the file being
/// intact: a line that cannot be read is skipped with a warning, and the name is resolved again later.
struct AddressCache {
    /// The maximum number of host names in the cache. When the cache is full, new names are not added.
    static let limit = 256
    /// The maximum size of the cache file, in bytes.
    private static let longest = 64 << 10

    let path: String
    private(set) var known: [String: [SocketAddress]] = [:]

    init(path: String) {
        self.path = path
        guard Files.exists(path) else { return }
        do throws(SystemError) {
            for line in try Files.readText(path, limit: AddressCache.longest).split(separator: "\n") {
                let words = line.split(separator: " ").map(String.init)
                let addresses = words.dropFirst().compactMap { SocketAddress(host: $0, port: 0) }
                guard let name = words.first, !addresses.isEmpty, addresses.count == words.count - 1 else {
                    Log.warning(
                        "ignoring an invalid line in the file of last known peer addresses", [("file", path)])
                    continue
                }
                known[name] = addresses
            }
        } catch {
            Log.warning("the file of last known peer addresses can't be read", [("reason", "\(error)")])
        }
    }

    /// Records the addresses that the host name `name` has just resolved to.
    ///
    /// - Returns: The new content for the cache file, which the caller must write, or nil if the cache has
    ///   not changed.
    mutating func learn(_ name: String, _ addresses: [SocketAddress]) -> [UInt8]? {
        let found = addresses.map { $0.withPort(0) }
        guard known[name] != found, known[name] != nil || known.count < AddressCache.limit else {
            return nil
        }
        known[name] = found
        let lines = known.sorted { $0.key < $1.key }.map { name, addresses in
            "\(name) \(addresses.map(\.host).joined(separator: " "))\n"
        }
        return Array(lines.joined().utf8)
    }
}
