internal import Platform

/// Formats the times of backups for display.
public enum BackupTimeFormatter {
    /// Formats a time, given in seconds since 1970, in UTC and in the form `2026-12-18 14:00:00`.
    public static func time(_ seconds: Int64) -> String {
        String(WallClock.iso8601((seconds, 0)).prefix(19)).replacing("T", with: " ")
    }

}
