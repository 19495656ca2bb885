/// The last good addresses of names, in a file: an agent that starts while the name service is down finds its
/// peers all the same.
///
/// One line a name, its addresses behind it. It is worth nothing but time: what can't be read is left out and
/// told, and learned again.
struct AddressMemory {
    /// Names that are kept; beyond that none is added.
    static let limit = 256
    private static let longest = 64 << 10

    let path: String
    private(set) var known: [String: [SocketAddress]] = [:]

    init(path: String) {
        self.path = path
        guard Files.exists(path) else { return }
        do throws(SystemError) {
            for line in try Files.readText(path, limit: AddressMemory.longest).split(separator: "\n") {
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

    /// Takes what was just found.
    ///
    /// - Returns: the file's new content; nil when it stays as it is.
    mutating func learn(_ name: String, _ addresses: [SocketAddress]) -> [UInt8]? {
        let found = addresses.map { $0.withPort(0) }
        guard known[name] != found, known[name] != nil || known.count < AddressMemory.limit else {
            return nil
        }
        known[name] = found
        let lines = known.sorted { $0.key < $1.key }.map { name, addresses in
            "\(name) \(addresses.map(\.host).joined(separator: " "))\n"
        }
        return Array(lines.joined().utf8)
    }
}
