import Consensus
import Platform
import Supervision

/// Submits switchover requests to the node, and retries them for a limited time while the obstacle is
/// temporary. Requests from the command line, from SIGUSR1 and from the schedule all pass through this class.
final class SwitchoverRetrier {
    /// One request for a switchover, with the state of its retries.
    final class SwitchoverRequest {
        let command: Command
        /// Whether the request may be retried. If this is false, the node's first answer is final.
        var mayWait = true
        /// The warnings about unlogged tables, which are recorded as events when the switchover is accepted.
        var losses: [String] = []
        /// Receives the progress messages that say what the switchover is waiting for.
        var progress: (String) -> Void = { Log.notice("switchover: \($0)") }
        /// Returns false once the client has disconnected. The retries then stop, so that no switchover
        /// happens unexpectedly later.
        var isWanted: () -> Bool = { true }

        fileprivate let done: (CommandAnswer) -> Void
        fileprivate let began = BootClock.now()
        /// When a possible target of the switchover last made progress in catching up with the primary.
        fileprivate var progressedAt = BootClock.now()
        fileprivate var leastLag = UInt64.max
        /// The primary that the switchover is meant to replace; nil while no member accepts writes.
        fileprivate var primary: MemberID?
        fileprivate var wasPrimaryOnRecord = false
        /// The reason in the last progress message, and when that message was sent. The digits are removed
        /// from the reason, because its numbers change with each answer.
        fileprivate var told: (words: String, at: Instant)?

        init(_ command: Command, done: @escaping (CommandAnswer) -> Void) {
            (self.command, self.done) = (command, done)
        }
    }

    private static let interval = Duration.milliseconds(200)
    private static let reminderInterval = Duration.seconds(10)
    /// How long a request waits for an unreachable target. A member whose agent has just started makes
    /// contact within this time, and until then looks like a failed member.
    private static let arrivalTime = Duration.seconds(3)

    private let node: any NodeView
    private let loop: EventLoop
    private let backups: BackupHandler
    /// Records an event when a request is abandoned.
    var tell: (String) -> Void = { _ in }
    /// Records an event for a warning about unlogged tables.
    var tellLoss: (String) -> Void = { _ in }

    init(node: any NodeView, loop: EventLoop, backups: BackupHandler) {
        (self.node, self.loop, self.backups) = (node, loop, backups)
    }

    /// How long a request is retried without progress. This exceeds the time for which a member can't take
    /// part in elections after a reboot, which is a little more than one lease.
    private var timeout: Duration { max(Timings.switchoverTimeout, node.document?.lease ?? .zero) * 2 }

    /// Submits a switchover request, after the backup repositories have been checked for timeline numbers
    /// that are already in use.
    ///
    /// - Parameter asked: the primary at the time when the request arrived, if the caller has done other work
    ///   since. Nil means the current primary.
    func submit(_ wish: SwitchoverRequest, about asked: MemberID? = nil) {
        wish.primary = asked ?? node.openPrimary
        wish.wasPrimaryOnRecord = node.document?.primaryMember == node.me
        backups.lookForTimelines { [self] in
            // The preceding requests to the primary may have waited so long for a failed primary that a
            // failover has completed meanwhile.
            if let former = wish.primary, let now = node.document?.primaryMember, now != former {
                return giveUp(wish, "\(now) has replaced \(former) as the primary in the meantime")
            }
            attempt(wish)
        }
    }

    private func attempt(_ wish: SwitchoverRequest) {
        if wish.mayWait, wish.began.elapsed < Self.arrivalTime, let absent = unreachableTarget(for: wish) {
            return wait(wish, for: "\(absent) is not reachable", atMost: Self.arrivalTime)
        }
        node.request(wish.command) { [self] answer in
            if answer.verdict == .accepted, answer.target != nil { wish.losses.forEach(tellLoss) }
            guard answer.verdict == .tryAgain else { return wish.done(answer) }
            let reason = answer.reason ?? "no reason given"
            guard wish.mayWait, !isOvertaken(wish) else { return giveUp(wish, reason) }
            noteProgress(of: wish)
            guard wish.progressedAt.elapsed < timeout else {
                return giveUp(wish, "no switchover within \(timeout.milliseconds / 1000) s: \(reason)")
            }
            wait(wish, for: reason, atMost: timeout)
        }
    }

    private func wait(_ wish: SwitchoverRequest, for reason: String, atMost limit: Duration) {
        let (now, seconds) = (BootClock.now(), limit.milliseconds / 1000)
        let words = reason.filter { !$0.isNumber }
        if wish.told?.words != words {
            wish.progress("waiting up to \(seconds) s: \(reason)")
            wish.told = (words, now)
        } else if let last = wish.told?.at, now - last >= Self.reminderInterval {
            let waited = (now - wish.began).milliseconds / 1000
            let end = (wish.progressedAt + limit - wish.began).wholeSeconds
            wish.progress("still waiting after \(waited) of \(end) s: \(reason)")
            wish.told = (words, now)
        }
        loop.at(now + Self.interval) { [self] in
            guard wish.isWanted() else {
                return giveUp(wish, "the switchover was interrupted while it was waiting: \(reason)")
            }
            guard !isOvertaken(wish) else { return giveUp(wish, reason) }
            attempt(wish)
        }
    }

    private func noteProgress(of wish: SwitchoverRequest) {
        let status = node.status()
        var wanted = status.members.filter { $0.name != status.primary && $0.reachable }
        if case .switchover(let named?, _, _, _) = wish.command { wanted.removeAll { $0.name != named.name } }
        // A lag below `maximumLagOnFailover` does not delay the switchover, so a further decrease does not
        // count as progress.
        let lag = max(wanted.compactMap(\.lagBytes).min() ?? .max, node.document?.maximumLagOnFailover ?? 0)
        guard lag < wish.leastLag || wanted.contains(where: { $0.isProgressing == true }) else { return }
        (wish.leastLag, wish.progressedAt) = (min(lag, wish.leastLag), BootClock.now())
    }

    private func giveUp(_ wish: SwitchoverRequest, _ reason: String) {
        tell("a requested switchover was not carried out: \(reason)")
        wish.done(CommandAnswer(verdict: .tryAgain, reason: reason))
    }

    /// Returns whether the request must be abandoned, because the primary has changed, or because another
    /// switchover, a pause or a major upgrade is in progress. A late switchover could undo the result of that
    /// other action.
    private func isOvertaken(_ wish: SwitchoverRequest) -> Bool {
        guard let document = node.document else { return false }
        if document.switchover != nil { return true }
        let status = node.status()
        if status.paused || document.isUpgradeUndecided { return true }
        if let primary = wish.primary { return node.openPrimary != primary }
        wish.primary = node.openPrimary
        return wish.primary == node.me && !wish.wasPrimaryOnRecord
    }

    /// Returns the name of a member to wait for if all possible targets are unreachable or stopped, and nil
    /// otherwise. That member is the named target, or the first standby if the request names none.
    private func unreachableTarget(for wish: SwitchoverRequest) -> String? {
        var target: String?
        switch wish.command {
        case .switchover(let named, _, _, _): target = named?.name
        default: guard node.openPrimary == node.me else { return nil }
        }
        let status = node.status()
        guard let primary = status.primary, !status.paused, status.switchoverTo == nil else { return nil }
        let wanted = status.members.filter { member in
            member.name != primary && (target ?? member.name) == member.name
                && node.document?.member(MemberID(member.name))?.kind == .data
        }
        return wanted.allSatisfy { !$0.reachable || $0.state == .stopped } ? wanted.first?.name : nil
    }
}
