/// Computes CRC-32C (Castagnoli), the checksum that iSCSI, ext4 and Postgres use. The checksum detects
/// accidental corruption, but gives no protection against an attacker.
public enum CRC32C {
    /// Eight tables of 256 entries. Table n gives the effect of a byte that n zero bytes follow.
    private static let tables: [UInt32] = (0..<UInt32(8 * 256)).map { index in
        (0..<8 * (index / 256 + 1)).reduce(index % 256) { value, _ in
            value & 1 == 1 ? value >> 1 ^ 0x82F6_3B78 : value >> 1
        }
    }

    public static func checksum(_ bytes: some Sequence<UInt8>) -> UInt32 {
        Array(bytes).withUnsafeBytes { extending(0, with: $0) }
    }

    /// Returns the checksum of the bytes that gave `checksum`, followed by `bytes`.
    static func extending(_ checksum: UInt32, with bytes: UnsafeRawBufferPointer) -> UInt32 {
        tables.withUnsafeBufferPointer { tables in
            var (crc, offset) = (~checksum, 0)
            while offset + 8 <= bytes.count {
                let word =
                    bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian ^ UInt64(crc)
                crc = 0
                for byte in 0..<8 { crc ^= tables[(7 - byte) << 8 | Int(word >> UInt64(8 * byte) & 0xFF)] }
                offset += 8
            }
            for byte in bytes[offset...] {
                crc = tables[Int(UInt8(truncatingIfNeeded: crc) ^ byte)] ^ crc >> 8
            }
            return ~crc
        }
    }
}
