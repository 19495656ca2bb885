/// One entry of the setting `peers`: an address at which this node looks for other members of the cluster.
public struct PeerAddress: Hashable, Sendable, CustomStringConvertible {
    /// How the entry's host name is interpreted.
    public enum Lookup: Hashable, Sendable {
        /// The entry is the address of a single member.
        case host
        /// The entry has the form `dns:NAME`, where the name resolves to the addresses of all members. The
        /// name is resolved again periodically.
        case allAddresses
    }

    public let lookup: Lookup
    /// The host name or IP address. An IPv6 address is stored without brackets.
    public let host: String
    /// The port of the other member's agent; nil if it is the same as this node's `peer_port`.
    public let port: Int?

    public var description: String {
        let name = host.contains(":") && port != nil ? "[\(host)]" : host
        return (lookup == .allAddresses ? "dns:" : "") + name + (port.map { ":\($0)" } ?? "")
    }

    /// The maximum number of entries in `peers`. A longer list is refused as a mistake, because a `dns:`
    /// entry is the way to name many members.
    static let maximumCount = 64

    static func list(_ text: String) throws(InvalidSettingValue) -> [PeerAddress] {
        let entries = text.split(separator: ",", omittingEmptySubsequences: false).map { $0.trimmed }
        guard entries.count <= maximumCount else {
            throw .bad("the list has more than \(maximumCount) entries")
        }
        if entries == [""] { return [] }
        var result: [PeerAddress] = []
        for entry in entries { result.append(try one(entry)) }
        return result
    }

    private static func one(_ text: String) throws(InvalidSettingValue) -> PeerAddress {
        let isDNS = text.hasPrefix("dns:")
        let rest = isDNS ? String(text.dropFirst(4)) : text
        let (host, port) = try split(rest, of: text)
        guard isHost(host), !(isDNS && isNumeric(host)) else {
            throw .bad("the entry '\(text)' must have the form host, host:port, [IPv6]:port or dns:name")
        }
        return PeerAddress(lookup: isDNS ? .allAddresses : .host, host: host, port: port)
    }

    /// Splits an entry into its host and its optional port. Text with several colons and no brackets is an
    /// IPv6 address without a port.
    private static func split(_ text: String, of entry: String) throws(InvalidSettingValue) -> (String, Int?)
    {
        var host = text
        var portText: String?
        if text.hasPrefix("["), let close = text.firstIndex(of: "]") {
            host = String(text[text.index(after: text.startIndex)..<close])
            let rest = text[text.index(after: close)...]
            if !rest.isEmpty { portText = rest.hasPrefix(":") ? String(rest.dropFirst()) : "?" }
        } else if text.count(where: { $0 == ":" }) == 1, let colon = text.firstIndex(of: ":") {
            host = String(text[..<colon])
            portText = String(text[text.index(after: colon)...])
        }
        guard let portText else { return (host, nil) }
        guard let port = Int(portText), (1...65535).contains(port) else {
            throw .bad("the port in '\(entry)' is not a number from 1 to 65535")
        }
        return (host, port)
    }

    /// Returns whether `text` looks like a numeric IPv4 or IPv6 address.
    static func isNumeric(_ text: String) -> Bool {
        if text.contains(":") {
            let address = text.prefix { $0 != "%" }
            return address.allSatisfy { $0 == ":" || $0 == "." || $0.isHexDigit }
                && address.count(where: { $0 == ":" }) >= 2
        }
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil }
    }

    /// Returns whether `text` is a syntactically valid host name or a numeric IP address.
    public static func isHost(_ text: String) -> Bool {
        if isNumeric(text) { return true }
        let onlyDigits = text.allSatisfy { $0.isNumber || $0 == "." }
        return !text.isEmpty && text.utf8.count <= 253 && !onlyDigits && !text.hasPrefix("-")
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
    }
}
