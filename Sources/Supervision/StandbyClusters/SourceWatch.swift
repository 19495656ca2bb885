import Consensus

/// What a leader has seen of the source in its term.
struct SourceWatch: Sendable {
    struct Look: Sendable {
        let view: SourceView
        let began: Instant
        let ended: Instant
        let lagBytes: UInt64?
        /// `view.own` is not part of the source's history, whatever has become of the local data since.
        var isOfLostBranch = false
        /// The server is this cluster's own primary under another name.
        var isOwnPrimary = false
    }

    /// The time between two looks while the leader streams from a primary, and otherwise.
    private static let (calmInterval, busyInterval) = (Duration.seconds(5), Duration.seconds(1))
    /// A look decides on a command only for this long.
    private static let freshness = Duration.seconds(1)

    private(set) var last: Look?
    /// The last server that had this cluster's data. The gate stays open towards it while none answers.
    private(set) var followed: SourceView.Server?
    var proof = ShutdownCheck()
    /// Since when a command waits for a look.
    private var askedAt: Instant?
    /// The last look was made for a demotion, so it has not begun to watch the source for `proof`.
    private var isOutdated = false
    /// The login that a command wants tried before a demotion.
    private(set) var candidate: SourceLogin?

    var isAsked: Bool { askedAt.map { asked in last.map { $0.began < asked } ?? true } ?? false }

    mutating func aim(at login: SourceLogin) {
        if login != candidate { (candidate, askedAt) = (login, nil) }
    }

    func isDue(isStreaming: Bool, at now: Instant) -> Bool {
        guard let last else { return true }
        if isAsked || isOutdated { return true }
        let isCalm = isStreaming && last.view.server?.isPrimary == true
        return now - last.ended >= (isCalm ? Self.calmInterval : Self.busyInterval)
    }

    mutating func followingBegan() { isOutdated = true }

    mutating func looked(_ look: Look, for system: UInt64?) {
        (last, isOutdated) = (look, false)
        guard let server = look.view.server, server.systemIdentifier == system ?? server.systemIdentifier
        else {
            return
        }
        followed = server
        followed?.host = look.view.feeder ?? server.host
    }

    /// A view that was taken after an earlier call asked for it; nil while that is under way.
    mutating func takeFreshView(at now: Instant) -> SourceView? {
        if isAsked { return nil }
        guard askedAt != nil, let last, now - last.ended < Self.freshness else {
            askedAt = now
            return nil
        }
        askedAt = nil
        return last.view
    }
}
