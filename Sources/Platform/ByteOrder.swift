extension FixedWidthInteger {
    /// The number that these bytes are, the most significant first, as on the network.
    @inlinable public init(bigEndianBytes bytes: some Sequence<UInt8>) {
        self = bytes.reduce(0) { $0 << 8 | Self($1) }
    }

    /// The number that these bytes are, the least significant first, as in Postgres' files on our machines.
    @inlinable public init(littleEndianBytes bytes: some BidirectionalCollection<UInt8>) {
        self.init(bigEndianBytes: bytes.reversed())
    }

    @inlinable public var bigEndianBytes: [UInt8] { withUnsafeBytes(of: bigEndian) { Array($0) } }
    @inlinable public var littleEndianBytes: [UInt8] { bigEndianBytes.reversed() }
}
