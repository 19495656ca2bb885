/// Where other members may be found.
public struct PeerAddress: Hashable, Sendable, CustomStringConvertible {
    public enum Lookup: Hashable, Sendable {
        /// One member.
        case host
        /// A name that resolves to all members (`dns:`); looked up again and again.
        case allAddresses
    }

    public let lookup: Lookup
    /// Name or address, without brackets.
    public let host: String
    /// Nil: the same as the own `peer_port`.
    public let port: Int?

    public var description: String {
        let name = host.contains(":") && port != nil ? "[\(host)]" : host
        return (lookup == .allAddresses ? "dns:" : "") + name + (port.map { ":\($0)" } ?? "")
    }

    /// The most entries that are taken: a longer list is a mistake, `dns:` is for many.
    static let maximumCount = 64

    static func list(_ text: String) throws(Refusal) -> [PeerAddress] {
        let entries = text.split(separator: ",", omittingEmptySubsequences: false).map { $0.trimmed }
        guard entries.count <= maximumCount else {
            throw .bad("the list has more than \(maximumCount) entries")
        }
        if entries == [""] { return [] }
        var result: [PeerAddress] = []
        for entry in entries { result.append(try one(entry)) }
        return result
    }

    private static func one(_ text: String) throws(Refusal) -> PeerAddress {
        let isDNS = text.hasPrefix("dns:")
        let rest = isDNS ? String(text.dropFirst(4)) : text
        let (host, port) = try split(rest, of: text)
        guard isHost(host), !(isDNS && isNumeric(host)) else {
            throw .bad("the entry '\(text)' must have the form host, host:port, [IPv6]:port or dns:name")
        }
        return PeerAddress(lookup: isDNS ? .allAddresses : .host, host: host, port: port)
    }

    /// Separates the port; a bare IPv6 address has several colons and no port.
    private static func split(_ text: String, of entry: String) throws(Refusal) -> (String, Int?) {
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

    /// Whether `text` is an address in digits.
    static func isNumeric(_ text: String) -> Bool {
        if text.contains(":") {
            let address = text.prefix { $0 != "%" }
            return address.allSatisfy { $0 == ":" || $0 == "." || $0.isHexDigit }
                && address.count(where: { $0 == ":" }) >= 2
        }
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4 && parts.allSatisfy { UInt8($0) != nil }
    }

    /// Whether `text` can be a host name or is an address in digits.
    public static func isHost(_ text: String) -> Bool {
        if isNumeric(text) { return true }
        let onlyDigits = text.allSatisfy { $0.isNumber || $0 == "." }
        return !text.isEmpty && text.utf8.count <= 253 && !onlyDigits && !text.hasPrefix("-")
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
    }
}
