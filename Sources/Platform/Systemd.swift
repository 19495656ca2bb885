internal import CSystemd

/// Talking to the service manager; without one every call does nothing.
public enum Systemd {
    /// Tells systemd about our state: "READY=1", "STATUS=…", "WATCHDOG=1", "RELOADING=1".
    ///
    /// - Returns: whether anybody is there to hear it.
    @discardableResult
    public static func notify(_ state: String) -> Bool { sd_notify(0, state) > 0 }

    /// How often "WATCHDOG=1" is expected at most; nil when no watchdog is set for this process.
    public static var watchdogInterval: Duration? {
        var microseconds: UInt64 = 0
        return sd_watchdog_enabled(0, &microseconds) > 0 ? .microseconds(microseconds) : nil
    }

    /// Sends one entry to the journal, each field as `NAME=value`.
    ///
    /// - Returns: false when the journal did not take it.
    static func tellJournal(_ fields: [[UInt8]]) -> Bool {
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
