internal import Platform

// This file serializes a session's prepared statements for a `KeptSessionRecord`, which the proxy hands to
// its new binary during an upgrade.

extension [UInt8] {
    /// Concatenates `parts`, and prefixes each part with its length as a 32-bit big-endian number.
    init(packing parts: [[UInt8]]) { self = parts.flatMap { UInt32($0.count).bigEndianBytes + $0 } }

    var unpacked: [[UInt8]] {
        var (parts, rest) = ([[UInt8]](), self[...])
        while rest.count >= 4 {
            let length = Int(UInt32(bigEndianBytes: rest.prefix(4)))
            parts.append(Array(rest.dropFirst(4).prefix(length)))
            rest = rest.dropFirst(4 + length)
        }
        return parts
    }
}

extension StatementTypeHashes {
    fileprivate var bytes: [UInt8] { parameters.bigEndianBytes + columns.bigEndianBytes }

    fileprivate init(bytes: ArraySlice<UInt8>) {
        self.init(
            parameters: UInt32(bigEndianBytes: bytes.prefix(4)),
            columns: UInt32(bigEndianBytes: bytes.dropFirst(4).prefix(4)))
    }
}

extension PreparedStatements {
    /// The serialized form of `records`. Each record takes 18 bytes: the hash of the statement's name, the
    /// hashes of its types, and its index in `dialects`.
    var recordBytes: [UInt8] {
        get {
            records.sorted { $0.key.value < $1.key.value }.flatMap { key, record -> [UInt8] in
                key.value.bigEndianBytes + record.shape.bytes + record.dialect.bigEndianBytes
            }
        }
        set {
            for start in stride(from: 0, through: newValue.count - 18, by: 18) {
                let bytes = newValue[start..<start + 18]
                records[StatementKey(value: UInt64(bigEndianBytes: bytes.prefix(8)))] = Record(
                    shape: StatementTypeHashes(bytes: bytes.dropFirst(8)),
                    dialect: UInt16(bigEndianBytes: bytes.suffix(2)),
                    batch: 0)
            }
        }
    }
}

extension DormantStatement {
    var bytes: [UInt8] {
        [UInt8](packing: [name, text.map { $0 + [0] } ?? [], types, shape.bytes] + dialect)
    }

    init?(bytes: [UInt8]) {
        let parts = bytes.unpacked
        guard parts.count == 4 || parts.count == 4 + Self.settings.count else { return nil }
        self.init(
            name: parts[0], text: parts[1].isEmpty ? nil : Array(parts[1].dropLast()), types: parts[2],
            shape: StatementTypeHashes(bytes: parts[3][...]), dialect: Array(parts[4...]))
    }
}
