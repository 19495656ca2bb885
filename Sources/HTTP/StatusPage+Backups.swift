internal import Platform
internal import Supervision

/// Renders the information on backups for the status page.
extension StatusPage {
    /// The "Newest backup" entry in the status page's list of key figures; empty while backups are off.
    var newestBackup: HTML {
        guard let backup = report.status.backup else { return .none }
        let time = backup.record?.newest.map { String(WallClock.iso8601(($0.ended, 0)).prefix(19)) + " UTC" }
        return "<div><dt>Newest backup</dt><dd>\(time ?? "none yet")</dd></div>"
    }
}
