import Consensus

/// The results of the Raft leader's probes of the source during its current term, and the schedule of those
/// probes. The source is the external primary that a standby cluster follows, or that a demoted cluster is to
/// follow.
struct SourceMonitor: Sendable {
    /// The result of one probe of the source, with the times at which the probe began and ended.
    struct SourceProbeResult: Sendable {
        let view: SourceClusterStatus
        let began: Instant
        let ended: Instant
        let lagBytes: UInt64?
        /// Whether the local WAL position (`view.own`) was on a timeline that is not part of the source's
        /// history. The value is fixed when the probe ends, even if the local data is replaced later.
        var isOfLostBranch = false
        /// Whether the server that answered is this cluster's own primary, reached under another host name.
        var isOwnPrimary = false
        /// Whether the probe knew the cluster's system identifier. Only such a probe creates the slot.
        var knewSystem = true
    }

    /// The intervals between two probes. `calmInterval` applies while the leader is streaming and the source
    /// has a primary, and `busyInterval` applies otherwise.
    private static let (calmInterval, busyInterval) = (Duration.seconds(5), Duration.seconds(1))
    /// The maximum age of a probe result that may be used to decide on an operator's command.
    private static let freshness = Duration.seconds(1)

    private(set) var last: SourceProbeResult?
    /// The last server that answered with this cluster's system identifier; nil if none has. The leader's WAL
    /// receiver may keep connecting to this server while no host answers the probes.
    private(set) var followed: SourceClusterStatus.SourceServer?
    var proof = SourceShutdownVerifier()
    /// The time when an operator's command requested a new probe; nil if no command is waiting for a result.
    private var askedAt: Instant?
    /// Whether the next probe is due at once because the cluster has just begun to follow the source. The
    /// last probe was made for the demotion, and so did not start the monitoring that `proof` needs.
    private var isOutdated = false
    /// The connection settings that `matriarch cluster demote` wants tested before the demotion; nil if no
    /// command has given any.
    private(set) var candidate: SourceConnectionSettings?

    /// Whether a command has requested a probe, and no probe that began after the request has finished yet.
    var isAsked: Bool { askedAt.map { asked in last.map { $0.began < asked } ?? true } ?? false }

    mutating func aim(at login: SourceConnectionSettings) {
        if login != candidate { (candidate, askedAt) = (login, nil) }
    }

    /// Returns whether to probe now. A new cluster probes as soon as it can create its slot, because its
    /// source recognizes a follower by that slot.
    func isDue(isStreaming: Bool, knowsSystem: Bool = true, at now: Instant) -> Bool {
        guard let last else { return true }
        if isAsked || isOutdated || knowsSystem && !last.knewSystem { return true }
        let isCalm = isStreaming && last.view.server?.isPrimary == true
        return now - last.ended >= (isCalm ? Self.calmInterval : Self.busyInterval)
    }

    mutating func followingBegan() { isOutdated = true }

    mutating func looked(_ look: SourceProbeResult, for system: UInt64?) {
        (last, isOutdated) = (look, false)
        guard let server = look.view.server, server.systemIdentifier == system ?? server.systemIdentifier
        else {
            return
        }
        followed = server
        followed?.host = look.view.feeder ?? server.host
    }

    /// Returns the result of a probe that began after an earlier call of this function requested it. If no
    /// recent result of that kind exists, requests a probe and returns nil, and the caller must try again.
    mutating func takeFreshView(at now: Instant) -> SourceClusterStatus? {
        if isAsked { return nil }
        guard askedAt != nil, let last, now - last.ended < Self.freshness else {
            askedAt = now
            return nil
        }
        askedAt = nil
        return last.view
    }
}
