import Config
import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// `backup verify`, and the scheduled restore test: finds a member that makes the test, and follows it. Also
/// makes the tests that this member is asked for, one at a time.
final class VerifyHandler {
    private static let pollInterval = Duration.milliseconds(500)
    /// A member that leaves so many questions in a row unanswered is lost, and the next one is asked.
    private static let mostSilences = 8
    /// The rest after a scheduled test, during which its result reaches the document.
    private static let rest = Duration.seconds(60)

    /// One search for a member, on behalf of a command or of the schedule.
    private struct Errand {
        let ticket = SecureRandom.key()
        var members: [MemberID]
        var refusals: [VerifyNews] = []
        var silences = 0
        let tell: (VerifyNews) -> Void
        /// Gets the result, or the refusals of all members as one.
        let done: (VerifyNews) -> Void
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    private let restorer: RestoreHandler
    /// The running test, or the last one.
    private var job: VerifyJob?
    private var isCleaning = false
    /// No scheduled test begins before this time of `BootClock`.
    private var restsUntil: Int64 = 0
    /// Hands a command to the node. `Agent` sets it before anything else is called.
    var request: NodeRequest = { _, _ in }

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
        restorer = RestoreHandler(node: node, loop: loop, peers: peers)
        removeLeftovers()
    }

    private var me: MemberID { node.settings.member.id }

    func take(_ call: ControlCall) {
        guard let document = node.document, document.backup != nil else {
            return call.fail(.refused, RestoreHandler.noBackups)
        }
        var members = candidates()
        if let name = call.arguments["node"] {
            let able = document.members.filter { $0.kind != .witness }.map(\.id)
            guard able.contains(MemberID(name)) else {
                let names = able.map(\.name).joined(separator: ", ")
                return call.fail(.refused, "\(name) is not a member with Postgres; those are \(names)")
            }
            members = [MemberID(name)]
        }
        let tell = { (news: VerifyNews) in
            if let json = try? ControlCall.json(news) { call.server?.send(call.id, data: Array(json)) }
        }
        pursue(
            Errand(members: members, tell: tell) { news in
                guard let refusal = news.refusal else { return call.reply(news) }
                call.fail(news.isLasting ? .refused : .tryAgain, refusal)
            })
    }

    /// Called after each step of the node, so it must cost next to nothing.
    func follow() {
        if let job, job.isRunning { job.callOffIfOutdated() }
        guard let document = node.document, let policy = document.backup,
            let due = policy.schedule.verificationDue(
                after: document.backupVerification, document.backupRecord),
            WallClock.now().seconds >= due, BootClock.now() >= restsUntil, node.openPrimary == me
        else { return }
        restsUntil = .max
        let rest = min(Self.rest, .seconds(policy.schedule.verifySeconds))
        let errand = Errand(members: candidates(), tell: { _ in }) { [weak self] news in
            guard let self else { return }
            restsUntil = BootClock.now() + rest.nanoseconds
            guard let refusal = news.refusal else { return }
            Log.warning("the scheduled restore test was not made", [("reason", refusal)])
            guard news.isLasting else { return }
            let result = BackupVerification(
                ended: WallClock.now().seconds, member: me.name, backup: nil, target: nil, failure: refusal)
            request(.backup(.verified(result, repository: policy.repository.location))) { _ in }
        }
        // Not within the node's step.
        loop.at(BootClock.now()) { [weak self] in self?.pursue(errand) }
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

    private func pursue(_ errand: Errand) {
        guard let member = errand.members.first else {
            let reasons = errand.refusals.map { "\($0.member): \($0.refusal ?? "")" }.joined(separator: "; ")
            let refusal =
                "no member made the restore test: " + (reasons.isEmpty ? "none is started" : reasons)
            let isLasting = !reasons.isEmpty && errand.refusals.allSatisfy(\.isLasting)
            return errand.done(VerifyNews(member: me.name, refusal: refusal, isLasting: isLasting))
        }
        if member == me { return heard(work(on: errand.ticket), of: member, errand) }
        peers.ask(.verify, about: errand.ticket, only: [member]) { [weak self] answers, _ in
            let news = answers.first.flatMap {
                try? JSONDecoder().decode(VerifyNews.self, from: Data($0.text.utf8))
            }
            self?.heard(news, of: member, errand)
        }
    }

    private func heard(_ answer: VerifyNews?, of member: MemberID, _ errand: Errand) {
        var (errand, news) = (errand, answer ?? VerifyNews(member: member.name))
        if news.result != nil { return errand.done(news) }
        errand.silences = answer == nil ? errand.silences + 1 : 0
        if errand.silences >= Self.mostSilences { news.refusal = "its agent does not answer" }
        errand.tell(news)
        if news.refusal != nil {
            errand.refusals.append(news)
            errand.members.removeFirst()
            errand.silences = 0
        }
        loop.at(BootClock.now() + Self.pollInterval.nanoseconds) { [weak self] in self?.pursue(errand) }
    }

    // MARK: this member's tests

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {
        if let json = try? ControlCall.json(work(on: matter)) { say(String(decoding: json, as: UTF8.self)) }
    }

    /// A new ticket begins a test, or joins the one that runs.
    private func work(on ticket: String) -> VerifyNews {
        if isCleaning { return VerifyNews(member: me.name) }
        if let job, job.isRunning || job.tickets.contains(ticket) {
            job.tickets.insert(ticket)
            return job.news
        }
        let new = VerifyJob(node: node, loop: loop, request: request)
        (new.tickets, job) = ([ticket], new)
        restorer.prepare(new.start)
        return new.news
    }

    private func removeLeftovers() {
        let test = Verify(node.configuration.postgresInstance, member: me.name)
        guard test.hasLeftovers else { return }
        do {
            let worker = try WorkerThread(name: "verify", loop: loop, capacity: 1)
            defer { worker.stop(join: false) }
            try worker.submit({ test.removeLeftovers() }) { [weak self] in self?.isCleaning = false }
            isCleaning = true
        } catch { Log.warning("the files of a restore test can't be removed", [("error", "\(error)")]) }
    }
}
