import Consensus

/// Raises an alarm when the primary's WAL disk works, but is much slower than the disk of a standby that
/// could take over (docs/internals/health.md: A slow disk).
extension Node {
    private static let slowSyncMilliseconds: Int64 = 50
    private static let slowDiskRatio: Int64 = 10
    /// How long the primary's disk must be slower before the alarm is raised. The delay gives standbys on the
    /// same slow storage time to report that their disks are slow too.
    private static let slowDiskDelay = Duration.seconds(15)

    /// The switchover candidate with the fastest WAL disk, with its write latency and this primary's, in
    /// milliseconds. It is nil unless the primary's disk is slow and the candidate's is much faster. Once the
    /// disk counts as slow, both thresholds are halved, so that the alarm does not flap.
    private var fasterDisk: (member: MemberID, theirs: Int64, own: Int64)? {
        guard let own = health.report?.syncMilliseconds else { return nil }
        let judged = health.slowDiskSince == nil ? own : own * 2
        guard judged >= Node.slowSyncMilliseconds, isOpen else { return nil }
        let disks = successors.filter { !mayMisreadData($0) }.compactMap { member in
            peers.report(of: member)?.report.syncMilliseconds.map { (member: member, theirs: $0, own: own) }
        }
        return disks.filter { $0.theirs <= judged / Node.slowDiskRatio }.min { $0.theirs < $1.theirs }
    }

    var slowDisk: Problem? {
        guard let since = health.slowDiskSince, now - since >= Node.slowDiskDelay, let disk = fasterDisk
        else {
            return nil
        }
        return .alarm(
            .diskSlow, of: me.name,
            "a write to the WAL disk takes \(disk.own) ms on \(me), and \(disk.theirs) ms on \(disk.member)",
            remedy: "matriarch switchover --to \(disk.member)")
    }

    mutating func watchDiskSpeed() { health.observe(isDiskSlow: fasterDisk != nil, at: now) }
}
