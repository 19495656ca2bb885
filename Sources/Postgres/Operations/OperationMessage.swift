internal import Platform

public enum OperationMessage: Hashable, Sendable {
    /// How far the operation is. The next progress message replaces this one.
    case progress(String)
    /// What the operation waits for before it begins its work.
    case waiting(String)
    /// How far a clone or a rewind is.
    case copied(TransferProgress)
    /// Something that the operation did and that is worth recording.
    case note(String)
}

/// How much of a data directory a clone or a rewind has transferred.
public struct TransferProgress: Hashable, Sendable, CustomStringConvertible {
    public var bytes: UInt64
    public var total: UInt64

    public var description: String { "\(bytes.byteSize) of \(total.byteSize) copied" }
}
