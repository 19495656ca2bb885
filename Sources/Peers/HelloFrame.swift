internal import Platform

/// The first frame that each side sends on a connection between agents. It identifies the sender, its
/// cluster, and the protocol versions that it supports.
///
/// The payload is a list of fields, each with a one-byte tag, a two-byte length and a value. Unknown tags are
/// ignored, so that later versions can add fields. The existing tags and their meanings must never change.
struct HelloFrame: Equatable, Sendable {
    static let maxBytes = 4096

    var clusterName: String
    var nodeName: String
    var instance: String
    var nonce: UInt64
    var agentVersion: String
    var versions: ClosedRange<UInt8>
    var advertised: Endpoint?

    private enum Tag: UInt8 {
        case clusterName = 1
        case nodeName, instance, nonce, agentVersion, versions, host, port
    }

    init(_ identity: LocalIdentity) {
        clusterName = identity.clusterName
        nodeName = identity.nodeName
        instance = identity.instance
        nonce = identity.nonce
        agentVersion = identity.agentVersion
        versions = identity.versions
        advertised = identity.advertised
    }

    var payload: [UInt8] {
        var bytes: [UInt8] = []
        func add(_ tag: Tag, _ value: [UInt8]) {
            bytes.append(tag.rawValue)
            bytes += UInt16(value.count).bigEndianBytes
            bytes.append(contentsOf: value)
        }
        add(.clusterName, HelloFrame.bounded(clusterName))
        add(.nodeName, HelloFrame.bounded(nodeName))
        add(.instance, HelloFrame.bounded(instance))
        add(.nonce, nonce.bigEndianBytes)
        add(.agentVersion, HelloFrame.bounded(agentVersion))
        add(.versions, [versions.lowerBound, versions.upperBound])
        if let advertised {
            add(.host, HelloFrame.bounded(advertised.host))
            add(.port, advertised.port.bigEndianBytes)
        }
        return bytes
    }

    /// Truncates a text field to 255 bytes, which keeps the frame within `maxBytes`. This is only a
    /// safeguard, because the names come from settings that have their own length limits.
    private static func bounded(_ text: String) -> [UInt8] { Array(text.utf8.prefix(255)) }

    init(payload: [UInt8]) throws(HelloError) {
        let fields = try HelloFrame.fields(of: payload)
        func text(_ tag: Tag, _ name: String) throws(HelloError) -> String {
            guard let bytes = fields[tag.rawValue] else { throw .missing(name) }
            guard let text = String(validating: bytes, as: UTF8.self), HelloFrame.isPrintable(text) else {
                throw .unreadable(name)
            }
            return text
        }
        func number<Number: FixedWidthInteger & UnsignedInteger>(
            _ tag: Tag, _ name: String, as type: Number.Type
        ) throws(HelloError) -> Number {
            guard let bytes = fields[tag.rawValue] else { throw .missing(name) }
            guard bytes.count == MemoryLayout<Number>.size else { throw .unreadable(name) }
            return Number(bigEndianBytes: bytes)
        }
        clusterName = try text(.clusterName, "cluster name")
        nodeName = try text(.nodeName, "node name")
        instance = try text(.instance, "instance")
        nonce = try number(.nonce, "nonce", as: UInt64.self)
        agentVersion = try text(.agentVersion, "agent version")
        let both = try number(.versions, "protocol versions", as: UInt16.self)
        let (oldest, newest) = (UInt8(both >> 8), UInt8(both & 0xFF))
        guard oldest <= newest, oldest > 0 else { throw .unreadable("protocol versions") }
        versions = oldest...newest
        if fields[Tag.host.rawValue] != nil {
            let host = try text(.host, "advertised host")
            advertised = Endpoint(host: host, port: try number(.port, "advertised port", as: UInt16.self))
        } else {
            advertised = nil
        }
    }

    private static func fields(of payload: [UInt8]) throws(HelloError) -> [UInt8: [UInt8]] {
        var fields: [UInt8: [UInt8]] = [:]
        var rest = payload[...]
        while let tag = rest.popFirst() {
            guard let high = rest.popFirst(), let low = rest.popFirst() else { throw .cutShort }
            let length = Int(high) << 8 | Int(low)
            guard rest.count >= length else { throw .cutShort }
            guard fields.updateValue(Array(rest.prefix(length)), forKey: tag) == nil else {
                throw .repeated(tag)
            }
            rest = rest.dropFirst(length)
        }
        return fields
    }

    /// Returns whether a received text field has 1 to 255 bytes and no control characters. These fields
    /// appear in logs and on terminals, so a peer must not be able to inject control characters.
    private static func isPrintable(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.count <= 255
            && text.unicodeScalars.allSatisfy { $0.value >= 0x20 && !(0x7F...0x9F).contains($0.value) }
    }
}

/// The reason why the payload of a hello frame could not be parsed.
enum HelloError: Error, Equatable, CustomStringConvertible {
    case missing(String)
    case unreadable(String)
    case repeated(UInt8)
    case cutShort

    var description: String {
        switch self {
        case .missing(let field): "a handshake message without \(field)"
        case .unreadable(let field): "a handshake message whose \(field) cannot be read"
        case .repeated(let tag): "a handshake message that has field \(tag) twice"
        case .cutShort: "a truncated handshake message"
        }
    }
}
