import Consensus
import Platform
import Supervision

/// Asks the node for a switchover, and asks again for a bounded time while what is in the way ends by itself.
/// Commands, SIGUSR1 and the schedule all come here.
final class SwitchoverWaits {
    /// One request for a switchover, until its last answer.
    final class Wish {
        let command: Command
        /// False when the first answer is the last.
        var mayWait = true
        /// Takes the lines that say what is waited for.
        var progress: (String) -> Void = { Log.notice("switchover: \($0)") }
        /// False once the asker has left, so that no switchover comes as a surprise later.
        var isWanted: () -> Bool = { true }

        fileprivate let done: (CommandAnswer) -> Void
        fileprivate let began = BootClock.now()
        /// When a member that could be the target last came closer than it had been.
        fileprivate var progressedAt = BootClock.now()
        fileprivate var leastLag = UInt64.max
        /// The primary that the request is about.
        fileprivate var primary: MemberID?
        fileprivate var wasPrimaryOnRecord = false
        /// The last line's reason without its numbers, which change with each answer.
        fileprivate var told: (words: String, at: Instant)?

        init(_ command: Command, done: @escaping (CommandAnswer) -> Void) {
            (self.command, self.done) = (command, done)
        }
    }

    private static let interval = Duration.milliseconds(200)
    private static let reminderInterval = Duration.seconds(10)
    /// An agent that was started a moment ago is heard within this time. Until then it looks like a lost one.
    private static let arrivalTime = Duration.seconds(3)

    private let node: any NodeView
    private let loop: EventLoop
    private let backups: BackupHandler
    /// Records that a request was given up.
    var tell: (String) -> Void = { _ in }

    init(node: any NodeView, loop: EventLoop, backups: BackupHandler) {
        (self.node, self.loop, self.backups) = (node, loop, backups)
    }

    /// Longer than the boot wait, which is a little more than a lease.
    private var timeout: Duration { max(Timings.switchoverTimeout, node.document?.lease ?? .zero) * 2 }

    /// - Parameter asked: the primary when the request came, if that was earlier.
    func submit(_ wish: Wish, about asked: MemberID? = nil) {
        wish.primary = asked ?? node.openPrimary
        wish.wasPrimaryOnRecord = node.document?.primaryMember == node.me
        backups.lookForTimelines { [self] in
            // Questions to a lost primary may outlast its failover.
            if let former = wish.primary, let now = node.document?.primaryMember, now != former {
                return giveUp(wish, "\(now) has replaced \(former) as the primary in the meantime")
            }
            attempt(wish)
        }
    }

    private func attempt(_ wish: Wish) {
        if wish.mayWait, wish.began.elapsed < Self.arrivalTime, let absent = absentee(for: wish) {
            return wait(wish, for: "\(absent) is not reachable", atMost: Self.arrivalTime)
        }
        node.request(wish.command) { [self] answer in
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

    private func wait(_ wish: Wish, for reason: String, atMost limit: Duration) {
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

    private func noteProgress(of wish: Wish) {
        let status = node.status()
        var wanted = status.members.filter { $0.name != status.primary && $0.reachable }
        if case .switchover(let named?, _, _, _) = wish.command { wanted.removeAll { $0.name != named.name } }
        // A member within the limit is not waited for because of its lag.
        let lag = max(wanted.compactMap(\.lagBytes).min() ?? .max, node.document?.maximumLagOnFailover ?? 0)
        guard lag < wish.leastLag || wanted.contains(where: { $0.isProgressing == true }) else { return }
        (wish.leastLag, wish.progressedAt) = (min(lag, wish.leastLag), BootClock.now())
    }

    private func giveUp(_ wish: Wish, _ reason: String) {
        tell("a requested switchover was not carried out: \(reason)")
        wish.done(CommandAnswer(verdict: .tryAgain, reason: reason))
    }

    /// Whether something else decides who is primary. A switchover after that might undo it.
    private func isOvertaken(_ wish: Wish) -> Bool {
        guard let document = node.document else { return false }
        if document.switchover != nil { return true }
        let status = node.status()
        if status.paused || document.isUpgradeUndecided { return true }
        if let primary = wish.primary { return node.openPrimary != primary }
        wish.primary = node.openPrimary
        return wish.primary == node.me && !wish.wasPrimaryOnRecord
    }

    /// The target, or one of the standbys if none is named, when only unreachable members could take over.
    private func absentee(for wish: Wish) -> String? {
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
