internal import Platform

/// How the times of backups are written for people.
public enum BackupText {
    /// `2026-12-18 14:00:00`, in UTC.
    public static func time(_ seconds: Int64) -> String {
        String(WallClock.iso8601((seconds, 0)).prefix(19)).replacing("T", with: " ")
    }

}
