/// The primary's warning that a switchover would empty unlogged tables that have rows, or might.
public enum UnloggedTableWarning {
    /// Agents of release 0.6 send the warnings as plain text, so their beginnings must not change.
    static let start = "a switchover or failover empties the unlogged tables of database "
    private static let uncheckedStart =
        "could not check for the long-running work and unlogged tables that a switchover loses: "

    /// Returns the warning for a check that has not finished, for the given reason.
    public static func unchecked(_ reason: String) -> String { uncheckedStart + reason }

    public static func isUnchecked(_ warning: String) -> Bool { warning.hasPrefix(uncheckedStart) }
    public static func matches(_ warning: String) -> Bool { warning.hasPrefix(start) || isUnchecked(warning) }
}
