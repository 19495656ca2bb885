/// Reads statistics about the kernel's out-of-memory (OOM) killer.
public enum OOMKillCounter {
    /// The number of processes that the OOM killer has killed since boot, or nil if /proc/vmstat does not
    /// provide the number.
    public static var kills: UInt64? {
        guard let text = try? Files.readText("/proc/vmstat", limit: 1 << 16) else { return nil }
        return kills(in: text)
    }

    /// Returns a sentence that says how many processes the OOM killer has terminated since `kills` had the
    /// value `before`, or nil if it has terminated none.
    public static func describeKills(since before: UInt64?) -> String? {
        guard let before, let now = kills, now > before else { return nil }
        return "meanwhile the kernel's OOM killer terminated \(now - before) of this machine's processes"
    }

    static func kills(in vmstat: String) -> UInt64? {
        let line = vmstat.split(separator: "\n").first { $0.hasPrefix("oom_kill ") }
        return line?.split(separator: " ").last.flatMap { UInt64($0) }
    }
}
