/// Verifies the checksum of a Postgres data page (docs/decisions/0019-page-checksums.md). The code is in the
/// `Platform` target because it processes entire databases, and so must be compiled with optimization.
public enum PageChecksum {
    /// The initial values of the 32 partial checksums. Postgres's algorithm treats a page as rows of 32
    /// words, and computes one partial checksum for each column.
    private static let seeds: [UInt32] = [
        0x5B1F36E9, 0xB8525960, 0x02AB50AA, 0x1DE66D2A, 0x79FF467A, 0x9BB9F8A3, 0x217E7CD2, 0x83E13D2C,
        0xF8D4474F, 0xE39EB970, 0x42C6AE16, 0x993216FA, 0x7B093B5D, 0x98DAFF3C, 0xF718902A, 0x0B1C9CDB,
        0xE58F764B, 0x187636BC, 0x5D7B3BB1, 0xE73DE7DE, 0x92BEC979, 0xCCA6C0B2, 0x304A0979, 0x85AA43D4,
        0x783125BB, 0x6CA8EAA2, 0xE407EAC6, 0x4B5CFC3E, 0x9FBF8C76, 0x15CA20BE, 0xF2CA9FD3, 0x959BD756,
    ]
    /// The offsets of `pd_checksum` and `pd_upper` in a page's header.
    private static let (checksumAt, upperAt) = (8, 14)

    /// Returns whether the page has a correct checksum, or is a new page that contains only zeros.
    ///
    /// - Parameter block: The page's block number, counted from the start of the relation and not from the
    ///   start of the segment file.
    public static func hasValidChecksum(for page: ArraySlice<UInt8>, block: UInt32) -> Bool {
        // Postgres's algorithm mixes in two extra rows of zeros after the page's content.
        var words = [UInt32](repeating: 0, count: page.count / 4 + 2 * seeds.count)
        let (stored, upper) = words.withUnsafeMutableBytes { bytes in
            page.withUnsafeBytes { bytes.copyMemory(from: $0) }
            defer { bytes.storeBytes(of: 0, toByteOffset: checksumAt, as: UInt16.self) }
            return (
                bytes.load(fromByteOffset: checksumAt, as: UInt16.self),
                bytes.load(fromByteOffset: upperAt, as: UInt16.self)
            )
        }
        if upper == 0 { return stored == 0 && words.allSatisfy { $0 == 0 } }
        var sums = seeds
        mix(words, rows: words.count / seeds.count, into: &sums)
        return sums.reduce(block, ^) % 65535 + 1 == UInt32(stored)
    }

    private static func mix(
        _ words: UnsafePointer<UInt32>, rows: Int, into sums: UnsafeMutablePointer<UInt32>
    ) {
        for row in 0..<rows {
            var column = 0
            while column < 32 {
                let value = sums[column] ^ words[row &* 32 &+ column]
                sums[column] = (value &* 16_777_619) ^ (value &>> 17)
                column &+= 1
            }
        }
    }
}
