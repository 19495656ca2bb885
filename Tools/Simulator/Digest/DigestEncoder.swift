internal import Supervision

/// Hashes what a value encodes. As in JSON with sorted keys, the order of the keys does not count.
///
/// Each leaf adds a hash of its path and its value to one sum.
struct DigestEncoder: Encoder {
    private final class Sum { var value: UInt64 = 0 }

    private let sum: Sum
    private let path: UInt64

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    static func hash(_ value: some Encodable) -> UInt64 {
        let encoder = DigestEncoder(sum: Sum(), path: 0)
        do { try value.encode(to: encoder) } catch { fatalError("\(value) can't be encoded: \(error)") }
        return encoder.sum.value
    }

    /// FNV-1a.
    static func hash(text: String) -> UInt64 {
        text.utf8.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
    }

    /// The finalizer of SplitMix64 over two words, whose order counts.
    static func mix(_ first: UInt64, _ second: UInt64) -> UInt64 {
        var word = (first &+ 0x9E37_79B9_7F4A_7C15) &* 0xD6E8_FEB8_6659_FD93 ^ second
        word = (word ^ word >> 30) &* 0xBF58_476D_1CE4_E5B9
        word = (word ^ word >> 27) &* 0x94D0_49BB_1331_11EB
        return word ^ word >> 31
    }

    func container<Key>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        add(1)
        return KeyedEncodingContainer(Fields<Key>(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        add(2)
        return Elements(encoder: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    private func add(_ leaf: UInt64) { sum.value &+= Self.mix(path, leaf) }

    private func below(_ step: UInt64) -> DigestEncoder {
        DigestEncoder(sum: sum, path: Self.mix(step, path))
    }

    private struct Fields<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: DigestEncoder
        var codingPath: [any CodingKey] { [] }

        private func field(_ key: Key) -> DigestEncoder { encoder.below(hash(text: key.stringValue)) }

        func encodeNil(forKey key: Key) { field(key).encodeNil() }
        func encode(_ value: some Encodable, forKey key: Key) throws {
            // A code repeats what the text beside it says.
            if type(of: value) != ReasonCode.self { try value.encode(to: field(key)) }
        }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            field(key).unkeyedContainer()
        }
        func nestedContainer<Nested>(
            keyedBy type: Nested.Type, forKey key: Key
        ) -> KeyedEncodingContainer<Nested> { field(key).container(keyedBy: type) }
        func superEncoder() -> any Encoder { encoder }
        func superEncoder(forKey key: Key) -> any Encoder { field(key) }
    }

    private struct Elements: UnkeyedEncodingContainer {
        let encoder: DigestEncoder
        var count = 0
        var codingPath: [any CodingKey] { [] }

        private mutating func next() -> DigestEncoder {
            count += 1
            return encoder.below(UInt64(count))
        }

        mutating func encodeNil() { next().encodeNil() }
        mutating func encode(_ value: some Encodable) throws { try value.encode(to: next()) }
        mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { next().unkeyedContainer() }
        mutating func nestedContainer<Nested>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
            next().container(keyedBy: type)
        }
        mutating func superEncoder() -> any Encoder { next() }
    }
}

extension DigestEncoder: SingleValueEncodingContainer {
    func encodeNil() { add(3) }
    func encode(_ value: Bool) { add(value ? 4 : 5) }
    func encode(_ value: String) { add(Self.hash(text: value)) }
    func encode(_ value: Double) { add(Self.mix(6, value.bitPattern)) }
    func encode(_ value: Float) { encode(Double(value)) }
    func encode(_ value: some FixedWidthInteger & Encodable) {
        add(Self.mix(7, UInt64(truncatingIfNeeded: value)))
    }
    func encode(_ value: some Encodable) throws { try value.encode(to: self) }
}
