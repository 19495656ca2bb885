import Consensus

/// The properties that must be equal between a primary and its physical copies, and that PostgreSQL does not
/// enforce when a copy starts (docs/internals/differences.md). A property is nil when it is not known.
public struct DataProperties: Hashable, Codable, Sendable {
    /// A property whose value differs between two members, together with both values.
    public struct Difference: Hashable, Sendable {
        public enum Property: String, Sendable {
            case checksums = "data_checksums"
            case walSegmentSize = "wal_segment_size"
            case architecture = "the architecture"
        }

        public let property: Property
        let own: String
        let other: String

        /// Returns a sentence that describes the difference. `member` is the name of the member that has the
        /// value `own`, and `otherMember` is the name of the member that has the value `other`.
        public func text(on member: String, and otherMember: String) -> String {
            "\(member) has \(property.rawValue) \(own), but \(otherMember) has \(property.rawValue) \(other)"
        }
    }

    public var hasChecksums: Bool?
    public var walSegmentBytes: UInt64?
    /// The machine's architecture, as `uname -m` prints it.
    public var architecture: String?

    public init(hasChecksums: Bool?, walSegmentBytes: UInt64?, architecture: String? = nil) {
        (self.hasChecksums, self.walSegmentBytes) = (hasChecksums, walSegmentBytes)
        self.architecture = architecture
    }

    /// Returns the properties that are known for both members and have different values. Unless the result is
    /// empty, the files of the two members must never be combined, as pg_rewind and a major upgrade would do.
    public func differences(from other: DataProperties) -> [Difference] {
        func compare<Value: Equatable>(
            _ property: Difference.Property, _ path: KeyPath<DataProperties, Value?>,
            _ text: (Value) -> String
        ) -> [Difference] {
            guard let own = self[keyPath: path], let theirs = other[keyPath: path], own != theirs else {
                return []
            }
            return [Difference(property: property, own: text(own), other: text(theirs))]
        }
        if self == other { return [] }
        return compare(.checksums, \.hasChecksums) { $0 ? "on" : "off" }
            + compare(.walSegmentSize, \.walSegmentBytes) { $0.byteSize }
            + compare(.architecture, \.architecture) { $0 }
    }
}
