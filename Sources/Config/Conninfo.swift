/// A parser for libpq connection strings, in keyword/value or URI form. libpq's own parser is not used,
/// because its error messages quote the string, including any password.
package struct Conninfo {
    private(set) var values: [String: String] = [:]

    /// The server's host name or address; nil if the string names a Unix socket, several hosts or no host.
    package var host: String? {
        [values["host"], values["hostaddr"]].compactMap { $0 }.first { host in
            !host.isEmpty && !host.hasPrefix("/") && !host.contains { "@,".contains($0) }
        }
    }

    package var port: String? { values["port"].flatMap { $0.isEmpty || $0.contains(",") ? nil : $0 } }
    package var user: String? { values["user"] }

    /// Parses a connection string. Returns nil if the string is malformed.
    package init?(_ text: String) {
        if let scheme = ["postgresql://", "postgres://"].first(where: text.hasPrefix) {
            guard read(uri: text.dropFirst(scheme.count)) else { return nil }
        } else {
            guard read(keywords: text.unicodeScalars[...]) else { return nil }
        }
    }

    private mutating func read(keywords text: Substring.UnicodeScalarView) -> Bool {
        var rest = text
        func skipSpaces() { rest = rest.drop { $0.properties.isWhitespace } }
        skipSpaces()
        while !rest.isEmpty {
            let key = rest.prefix { $0 != "=" && !$0.properties.isWhitespace }
            rest = rest[key.endIndex...]
            skipSpaces()
            guard rest.popFirst() == "=" else { return false }
            skipSpaces()
            var isOpen = rest.first == "'"
            if isOpen { rest.removeFirst() }
            var value = String.UnicodeScalarView()
            while let scalar = rest.popFirst() {
                if isOpen ? scalar == "'" : scalar.properties.isWhitespace {
                    isOpen = false
                    break
                }
                value.append(scalar == "\\" ? rest.popFirst() ?? scalar : scalar)
            }
            if isOpen { return false }
            values[String(key)] = String(value)
            skipSpaces()
        }
        return true
    }

    private mutating func read(uri: Substring) -> Bool {
        var rest = uri
        if let at = rest.prefix(while: { $0 != "/" }).lastIndex(of: "@") {
            values["user"] = Self.decoded(rest[..<at].prefix { $0 != ":" })
            values["password"] = rest[..<at].firstIndex(of: ":").map {
                Self.decoded(rest[$0..<at].dropFirst())
            }
            rest = rest[at...].dropFirst()
        }
        let server = rest.prefix { $0 != "/" && $0 != "?" }
        // An "@" at this point means that the password contains an unescaped slash. The string is refused,
        // because part of the password would be mistaken for the port.
        if rest.prefix(while: { $0 != "?" }).contains("@") { return false }
        let addresses = server.split(separator: ",").map { HostAndPort(String($0)) }
        values["host"] = addresses.map { Self.decoded($0.hosts[...]) }.joined(separator: ",")
        values["port"] = addresses.map { $0.port ?? "" }.joined(separator: ",")
        for pair in rest.drop(while: { $0 != "?" }).dropFirst().split(separator: "&") {
            let parts = pair.split(separator: "=", omittingEmptySubsequences: false)
            guard parts.count == 2 else { return false }
            values[Self.decoded(parts[0])] = Self.decoded(parts[1])
        }
        return true
    }

    private static func decoded(_ text: Substring) -> String {
        var (bytes, rest) = ([UInt8](), Array(text.utf8)[...])
        while let byte = rest.popFirst() {
            let digits = String(decoding: rest.prefix(2), as: UTF8.self)
            let escaped = byte == UInt8(ascii: "%") ? UInt8(digits, radix: 16) : nil
            if escaped != nil { rest = rest.dropFirst(2) }
            bytes.append(escaped ?? byte)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// An address of the form `host`, `host:port` or `[IPv6]:port`, split into host and port. `hosts` can be a
/// comma-separated list, as in Patroni's `listen` setting, where several hosts share one port.
package struct HostAndPort {
    package let hosts: String
    package let port: String?

    package init(_ text: String) {
        let colon = text.hasSuffix("]") ? nil : text.lastIndex(of: ":")
        hosts = text[..<(colon ?? text.endIndex)].filter { !"[] ".contains($0) }
        port = colon.map { text[$0...].dropFirst().trimmed }
    }
}
