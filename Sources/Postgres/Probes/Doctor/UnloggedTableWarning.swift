/// The primary's warning that a switchover would empty unlogged tables that have rows.
public enum UnloggedTableWarning {
    /// Agents of release 0.6 send the warning as plain text, so its beginning must not change.
    static let start = "a switchover or failover empties the unlogged tables of database "

    public static func matches(_ warning: String) -> Bool { warning.hasPrefix(start) }
}
