internal import Platform

/// How times and sizes of backups are written for people.
public enum BackupText {
    /// `2026-12-18 14:00:00`, in UTC.
    public static func time(_ seconds: Int64) -> String {
        String(WallClock.iso8601((seconds, 0)).prefix(19)).replacing("T", with: " ")
    }

    /// `21.9 MB`, in powers of 1024 as Postgres counts.
    public static func size(_ bytes: UInt64) -> String {
        let units = ["kB", "MB", "GB", "TB"]
        guard let power = (1...units.count).last(where: { bytes >> (10 * $0) > 0 }) else {
            return "\(bytes) B"
        }
        let tenths = (bytes >> (10 * power - 10)) * 10 / 1024
        return "\(tenths / 10).\(tenths % 10) \(units[power - 1])"
    }
}
