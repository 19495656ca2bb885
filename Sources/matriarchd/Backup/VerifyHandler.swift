import Backup
import Consensus
import Control
import Platform
import Supervision

/// Handles `matriarch backup verify` and scheduled restore tests: selects a member to run the test, and polls
/// its progress. This class also runs the restore tests that are requested from this member, one at a time.
final class VerifyHandler: PeerService {
    private static let pollInterval = Duration.milliseconds(500)
    /// The number of consecutive unanswered polls after which a member is given up and the next member is
    /// asked.
    private static let mostSilences = 8
    /// The longest pause after a scheduled test. The pause gives the cluster time to commit the result, so
    /// that the test is not started again.
    private static let rest = Duration.seconds(60)

    /// A random identifier for one request for a restore test. Its prefix says which repository to test.
    struct RestoreTestTicket: PeerText {
        private static let secondMark = "second "
        let text: String

        init(_ text: String) { self.text = text }
        init(for rank: RepositoryOrdinal) {
            text = (rank == .second ? Self.secondMark : "") + SecureRandom.key()
        }

        var rank: RepositoryOrdinal { text.hasPrefix(Self.secondMark) ? .second : .first }
    }

    private let restorer: RestoreHandler
    private let clock: ClockWatch
    /// The running restore test, or the last one that finished; nil before the first test.
    private var job: VerifyJob?
    private var isCleaning = false
    /// The earliest time at which the next scheduled test may begin.
    private var restsUntil = Deadline.zero

    init(
        node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, restorer: RestoreHandler,
        clock: ClockWatch
    ) {
        self.clock = clock
        self.restorer = restorer
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.verify) { [unowned self] ticket, reply in
            reply(work(on: ticket.text, ticket.rank))
        }
        removeLeftovers()
    }

    func handle(_ call: ControlCall) {
        guard let document = node.document, document.backup != nil else {
            return call.fail(.refused, RestoreHandler.noBackups)
        }
        guard let rank = restorer.rank(for: call, otherwise: .first) else { return }
        var members = candidates()
        if let name = call.arguments[.node] {
            let able = document.members.filter { $0.kind != .witness }.map(\.id)
            guard able.contains(MemberID(name)) else {
                let names = able.map(\.name).joined(separator: ", ")
                return call.fail(.refused, "\(name) is not a member with Postgres; choose one of \(names)")
            }
            members = [MemberID(name)]
        }
        test(rank, on: members, tell: { call.send($0) }) { news in
            guard let refusal = news.refusal else { return call.reply(news) }
            call.fail(news.isLasting ? .refused : .tryAgain, refusal)
        }
    }

    /// Cancels a running test that has become outdated, and on the primary starts a scheduled test that is
    /// due. The agent calls this after every event that the node handles, so it must be cheap.
    func follow() {
        if let job, job.isRunning { job.callOffIfOutdated() }
        guard let document = node.document, document.backup != nil, restsUntil.isPast,
            let rank = RepositoryOrdinal.allCases.first(where: { document.backups($0).map(isDue) == true }),
            let policy = document.backups(rank)?.policy, node.openPrimary == node.me
        else { return }
        restsUntil = .never
        let rest = min(Self.rest, .seconds(policy.schedule.verifySeconds))
        let done = { [self] (news: RestoreTestProgress) in
            restsUntil = Deadline.after(rest)
            guard let refusal = news.refusal else { return }
            Log.warning("the scheduled restore test was not run", [("reason", refusal)])
            guard news.isLasting else { return }
            let result = BackupVerification(
                ended: WallClock.now().seconds, member: node.me.name, backup: nil, target: nil,
                failure: refusal)
            node.request(.backup(.verified(result, repository: policy.repository.location))) { _ in }
        }
        // The test starts in a later turn of the event loop, so that it does not run inside the node's event
        // handling.
        loop.after(.zero) { [self] in test(rank, on: candidates(), tell: { _ in }, done) }
    }

    private func isDue(_ backups: RepositoryState) -> Bool {
        let due = backups.policy.schedule.verificationDue(after: backups.verification, backups.record)
        guard let due, let now = clock.now else { return false }
        return now >= due
    }

    /// Cancels the running test, because the agent is about to exit. The test's processes end with the agent,
    /// and the next agent removes the test's files.
    func stop() { job?.callOff() }

    // MARK: finding a member

    /// Returns the members that may run the test: the running standbys, or the primary if there are none. A
    /// new primary lists them in the same order, and so joins a test that is already running.
    private func candidates() -> [MemberID] {
        let members = node.status().members.filter { $0.reachable && $0.state == .started }
        let standbys = members.filter { $0.role == .replica }
        return (standbys.isEmpty ? members.filter { $0.role == .primary } : standbys).map {
            MemberID($0.name)
        }
    }

    /// Asks the members in turn until one of them has run the restore test.
    ///
    /// - Parameter done: receives the test's result, or one refusal that combines the reasons of all members.
    private func test(
        _ rank: RepositoryOrdinal, on members: [MemberID], after refusals: [RestoreTestProgress] = [],
        tell: @escaping (RestoreTestProgress) -> Void,
        _ done: @escaping (RestoreTestProgress) -> Void
    ) {
        guard let member = members.first else {
            let reasons = refusals.map { "\($0.member): \($0.refusal ?? "")" }.joined(separator: "; ")
            let refusal =
                "no member ran the restore test: "
                + (reasons.isEmpty ? "no member has the state 'started' in `matriarch status`" : reasons)
            let isLasting = !reasons.isEmpty && refusals.allSatisfy(\.isLasting)
            return done(RestoreTestProgress(member: node.me.name, refusal: refusal, isLasting: isLasting))
        }
        let ticket = RestoreTestTicket(for: rank)
        peers.poll(PeerRequests.verify, next: { (member, ticket) }) { [self] answer, silences in
            var news = answer ?? RestoreTestProgress(member: member.name)
            if news.result != nil {
                done(news)
                return nil
            }
            if silences >= Self.mostSilences { news.refusal = "its agent does not answer" }
            tell(news)
            guard news.refusal != nil else { return Self.pollInterval }
            test(rank, on: Array(members.dropFirst()), after: refusals + [news], tell: tell, done)
            return nil
        }
    }

    // MARK: this member's tests

    /// Returns the progress of the ticket's restore test on this member. An unknown ticket starts a test, or
    /// joins the test that is running.
    private func work(on ticket: String, _ rank: RepositoryOrdinal) -> RestoreTestProgress {
        if isCleaning { return RestoreTestProgress(member: node.me.name) }
        if let job, job.isRunning || job.tickets.contains(ticket) {
            // A test of the other repository is running, so this request waits for it to finish.
            guard job.rank == rank else { return RestoreTestProgress(member: node.me.name) }
            job.tickets.insert(ticket)
            return job.news
        }
        // A member whose clock disagrees with the others refuses the test, because the result's timestamp
        // determines when the next test is due.
        if case .disputed = clock.verdict {
            return RestoreTestProgress(member: node.me.name, refusal: clock.trouble)
        }
        let new = VerifyJob(rank, node: node, loop: loop)
        (new.tickets, job) = ([ticket], new)
        restorer.prepare(rank, new.start)
        return new.news
    }

    private func removeLeftovers() {
        let test = RestoreTestRunner(node.configuration.postgresInstance, member: node.me.name)
        guard test.hasLeftovers else { return }
        isCleaning = true
        BackgroundJob("verify", on: loop).run({ test.removeLeftovers() }) { [self] result in
            isCleaning = false
            result.get { Log.warning("the files of a restore test can't be removed", [("error", "\($0)")]) }
        }
    }
}
