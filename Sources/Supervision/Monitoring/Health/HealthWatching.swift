import Consensus

/// Keeps the node's record of its own health up to date. `Node.step` calls these methods in every step.
extension Node {
    /// Notes the faults that the rules act on, before the rules are evaluated.
    mutating func watchFaults() {
        // At the end of a suspension the guard disarms itself, and only then kills Postgres.
        let isBeingKilled = health.isHaltedByGuard && fence.isPostgresAlive && fence.armedEpoch == nil
        health.observe(isHaltedByGuard: suspendedUntil != nil || isBeingKilled, at: now)
        watchLog()
        watchPaths()
        watchImpairment()
        watchPrimaryFaults()
        watchDiskSpace()
    }

    /// Notes since when writes, Postgres, the disk or replication have been failing, after the rules have
    /// decided.
    mutating func observeHealth() {
        watchWrites()
        watchInterruption()
        watchHealth()
        watchDiskSpeed()
        watchStream()
        watchStart()
    }

    /// Records whether this standby follows a running primary but receives no WAL. The standby must detect
    /// this itself, because no other member can see that a wrong password or the primary's pg_hba.conf blocks
    /// its connection.
    private mutating func watchStream() {
        let isMissed =
            postgres.state == .standby && postgres.followed != nil && !isHeldFrozen && hasPrimaryBeacon
            && (freshBeacon?.opened == true || view.followsSource && !isLeader)
            && postgres.report?.streaming == false && !isWorkingOffDelay && !isWorkingOffBacklog
        health.observeStream(isMissed: isMissed, isStreaming: postgres.isStreaming, at: now)
    }

    var missedStream: String? {
        guard health.isCutOff, !isLeader, !isWorkingOffDelay else { return nil }
        return "this standby receives no WAL, although \(view.primary?.member.name ?? "the primary") is up"
    }
}
