/// Conversions between integers and byte arrays, in big-endian and little-endian order.
extension FixedWidthInteger {
    /// Creates an integer from bytes in network order, with the most significant byte first.
    @inlinable public init(bigEndianBytes bytes: some Sequence<UInt8>) {
        self = bytes.reduce(0) { $0 << 8 | Self($1) }
    }

    /// Creates an integer from bytes with the least significant byte first. Postgres's files use this order
    /// on the platforms that Matriarch supports.
    @inlinable public init(littleEndianBytes bytes: some BidirectionalCollection<UInt8>) {
        self.init(bigEndianBytes: bytes.reversed())
    }

    @inlinable public var bigEndianBytes: [UInt8] { withUnsafeBytes(of: bigEndian) { Array($0) } }
    @inlinable public var littleEndianBytes: [UInt8] { bigEndianBytes.reversed() }
}
