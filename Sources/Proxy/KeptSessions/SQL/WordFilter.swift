/// The hash of a name or keyword in SQL. A hash collision is safe: at worst, the proxy terminates a session
/// that it could have moved to the next primary.
struct SQLWord: Hashable, Sendable, ExpressibleByStringLiteral {
    fileprivate let value: UInt64

    /// Hashes `name` up to its first non-ASCII byte, because only ASCII is the same in all encodings. At most
    /// 63 bytes count, because Postgres truncates names to that length. If a name has more than two digits,
    /// its digits are ignored, because drivers generate an unlimited number of such names.
    init(_ name: [UInt8]) {
        let (basis, prime): (UInt64, UInt64) = (0xCBF2_9CE4_8422_2325, 0x100_0000_01B3)
        var (whole, letters, digits, index) = (basis, basis, 0, 0)
        while index < name.count, index < 63, name[index] < 128 {
            let byte = UInt64(SQLLexer.lowercased(name[index]))
            (whole, index) = ((whole ^ byte) &* prime, index + 1)
            if byte &- 48 < 10 { digits += 1 } else { letters = (letters ^ byte) &* prime }
        }
        let hash = digits > 2 ? ~letters : whole
        value = (hash ^ hash >> 32) &* 0x9E37_79B9_7F4A_7C15
    }

    init(stringLiteral name: String) { self.init([UInt8](name)) }
}

/// A Bloom filter of the words in the SQL that a session has sent. With 1000 words, about one lookup in 5000
/// is a false positive.
struct WordFilter: Sendable {
    private static let size = 4096
    private(set) var bytes = [UInt8](repeating: 0, count: size)

    init() {}

    init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.size else { return nil }
        self.bytes = bytes
    }

    private static func bit(_ number: Int, of word: SQLWord) -> (index: Int, mask: UInt8) {
        let bit = Int(word.value >> (4 + 15 * number) & 0x7FFF)
        return (bit / 8, 1 << (bit % 8))
    }

    mutating func insert(_ word: SQLWord) {
        for number in 0..<4 {
            let (index, mask) = Self.bit(number, of: word)
            bytes[index] |= mask
        }
    }

    func mayContain(_ word: SQLWord) -> Bool {
        (0..<4).lazy.map { Self.bit($0, of: word) }.allSatisfy { bytes[$0.index] & $0.mask != 0 }
    }
}
