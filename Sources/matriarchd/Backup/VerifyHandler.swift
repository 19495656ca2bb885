import Backup
import Consensus
import Control
import Platform
import Supervision

/// `backup verify`, and the scheduled restore test: finds a member that makes the test, and follows it. Also
/// makes the tests that this member is asked for, one at a time.
final class VerifyHandler: PeerService {
    private static let pollInterval = Duration.milliseconds(500)
    /// A member that leaves so many questions in a row unanswered is lost, and the next one is asked.
    private static let mostSilences = 8
    /// The rest after a scheduled test, during which its result reaches the document.
    private static let rest = Duration.seconds(60)

    struct Ticket: PeerText {
        private static let secondMark = "second "
        let text: String

        init(_ text: String) { self.text = text }
        init(for rank: RepositoryRank) {
            text = (rank == .second ? Self.secondMark : "") + SecureRandom.key()
        }

        var rank: RepositoryRank { text.hasPrefix(Self.secondMark) ? .second : .first }
    }

    private let restorer: RestoreHandler
    private let clock: ClockWatch
    /// The running test, or the last one.
    private var job: VerifyJob?
    private var isCleaning = false
    /// No scheduled test begins before this time.
    private var restsUntil = Deadline.zero

    init(
        node: any NodeView, loop: EventLoop, peers: PeerQuestions, restorer: RestoreHandler, clock: ClockWatch
    ) {
        self.clock = clock
        self.restorer = restorer
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.verify) { [unowned self] ticket, reply in
            reply(work(on: ticket.text, ticket.rank))
        }
        removeLeftovers()
    }

    func take(_ call: ControlCall) {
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

    /// Called after each step of the node, so it must cost next to nothing.
    func follow() {
        if let job, job.isRunning { job.callOffIfOutdated() }
        guard let document = node.document, document.backup != nil, restsUntil.isPast,
            let rank = RepositoryRank.allCases.first(where: { document.backups($0).map(isDue) == true }),
            let policy = document.backups(rank)?.policy, node.openPrimary == node.me
        else { return }
        restsUntil = .never
        let rest = min(Self.rest, .seconds(policy.schedule.verifySeconds))
        let done = { [self] (news: VerifyNews) in
            restsUntil = Deadline.after(rest)
            guard let refusal = news.refusal else { return }
            Log.warning("the scheduled restore test was not run", [("reason", refusal)])
            guard news.isLasting else { return }
            let result = BackupVerification(
                ended: WallClock.now().seconds, member: node.me.name, backup: nil, target: nil,
                failure: refusal)
            node.request(.backup(.verified(result, repository: policy.repository.location))) { _ in }
        }
        // Not within the node's step.
        loop.after(.zero) { [self] in test(rank, on: candidates(), tell: { _ in }, done) }
    }

    private func isDue(_ backups: Backups) -> Bool {
        let due = backups.policy.schedule.verificationDue(after: backups.verification, backups.record)
        guard let due, let now = clock.now else { return false }
        return now >= due
    }

    /// The agent is about to exit. The test's processes end with it, and the next agent removes the files.
    func stop() { job?.callOff() }

    // MARK: finding a member

    /// The standbys that work, or else the primary. A new leader finds them in the same order, and so joins a
    /// test that is under way.
    private func candidates() -> [MemberID] {
        let members = node.status().members.filter { $0.reachable && $0.state == .started }
        let standbys = members.filter { $0.role == .replica }
        return (standbys.isEmpty ? members.filter { $0.role == .primary } : standbys).map {
            MemberID($0.name)
        }
    }

    /// Asks one member after the other, until one has made the test.
    ///
    /// - Parameter done: gets the result, or the refusals of all members as one.
    private func test(
        _ rank: RepositoryRank, on members: [MemberID], after refusals: [VerifyNews] = [],
        tell: @escaping (VerifyNews) -> Void,
        _ done: @escaping (VerifyNews) -> Void
    ) {
        guard let member = members.first else {
            let reasons = refusals.map { "\($0.member): \($0.refusal ?? "")" }.joined(separator: "; ")
            let refusal =
                "no member ran the restore test: "
                + (reasons.isEmpty ? "no member has the state 'started' in `matriarch status`" : reasons)
            let isLasting = !reasons.isEmpty && refusals.allSatisfy(\.isLasting)
            return done(VerifyNews(member: node.me.name, refusal: refusal, isLasting: isLasting))
        }
        let ticket = Ticket(for: rank)
        peers.poll(PeerRequests.verify, next: { (member, ticket) }) { [self] answer, silences in
            var news = answer ?? VerifyNews(member: member.name)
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

    /// A new ticket begins a test, or joins the one that runs.
    private func work(on ticket: String, _ rank: RepositoryRank) -> VerifyNews {
        if isCleaning { return VerifyNews(member: node.me.name) }
        if let job, job.isRunning || job.tickets.contains(ticket) {
            // The test of the other repository ends first.
            guard job.rank == rank else { return VerifyNews(member: node.me.name) }
            job.tickets.insert(ticket)
            return job.news
        }
        // The date of the result decides when the next test is due.
        if case .disputed = clock.verdict { return VerifyNews(member: node.me.name, refusal: clock.trouble) }
        let new = VerifyJob(rank, node: node, loop: loop)
        (new.tickets, job) = ([ticket], new)
        restorer.prepare(rank, new.start)
        return new.news
    }

    private func removeLeftovers() {
        let test = Verify(node.configuration.postgresInstance, member: node.me.name)
        guard test.hasLeftovers else { return }
        isCleaning = true
        BackgroundJob("verify", on: loop).run({ test.removeLeftovers() }) { [self] result in
            isCleaning = false
            result.get { Log.warning("the files of a restore test can't be removed", [("error", "\($0)")]) }
        }
    }
}
