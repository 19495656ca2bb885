internal import CSystemd

/// Sends status notifications and journal entries to systemd. The calls do nothing on a system without
/// systemd.
public enum Systemd {
    /// Sends a status notification to systemd, such as "READY=1", "STATUS=…", "WATCHDOG=1" or "RELOADING=1".
    ///
    /// - Returns: Whether the notification was sent. The result is false if systemd does not supervise this
    ///   process.
    @discardableResult
    public static func notify(_ state: String) -> Bool { sd_notify(0, state) > 0 }

    /// The longest time that systemd allows between two "WATCHDOG=1" notifications, or nil if no watchdog is
    /// configured for this process.
    public static var watchdogInterval: Duration? {
        var microseconds: UInt64 = 0
        return sd_watchdog_enabled(0, &microseconds) > 0 ? .microseconds(microseconds) : nil
    }

    /// Sends one entry to the systemd journal. Each of `fields` has the form `NAME=value`.
    ///
    /// - Returns: False if the entry could not be sent.
    static func sendToJournal(_ fields: [[UInt8]]) -> Bool {
        var bytes = fields.flatMap(\.self)
        return bytes.withUnsafeMutableBytes { buffer in
            var start = 0
            let pieces = fields.map { field in
                defer { start += field.count }
                return iovec(iov_base: buffer.baseAddress.map { $0 + start }, iov_len: field.count)
            }
            return sd_journal_sendv(pieces, Int32(pieces.count)) == 0
        }
    }
}
