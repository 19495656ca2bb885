/// One thing that was done to the cluster, as its history has it. The simulator's tests replay these lines.
public struct Mark: Hashable, Codable, Sendable {
    /// Everything that was broken is put right.
    public static let repair = "mend"
    /// The next loss costs nothing. Its nodes are all of them, the primary first.
    public static let whole = "whole"

    /// The name of a fault, `mend` or `whole`.
    public var mark: String
    /// In microseconds since the history began.
    public var at: Int
    /// The nodes that were drawn for it, the victim first.
    public var nodes: [String]
    /// For people.
    public var what: String?
}
