import Backup
import Consensus
import Platform
import Supervision

/// One restore test on this member, from the primary's mark to the result in the document.
final class VerifyJob {
    private let node: any NodeView
    private let loop: EventLoop
    private let job: BackgroundJob
    private let progress = Published<RestoreProgress?>(nil)
    let rank: RepositoryRank
    private let repository: String?
    private let wasPrimary: Bool
    private var outcome: VerifyNews?
    /// The tickets of the requests for this test.
    var tickets: Set<String> = []

    init(_ rank: RepositoryRank, node: any NodeView, loop: EventLoop) {
        self.rank = rank
        (self.node, self.loop, job) = (node, loop, BackgroundJob("verify", on: loop))
        repository = node.document?.backups(rank)?.policy.repository.location
        wasPrimary = node.document?.primaryMember == node.me
    }

    private var me: String { node.me.name }
    var isRunning: Bool { outcome == nil }

    var news: VerifyNews {
        var news = VerifyNews(member: me)
        news.progress = progress.value
        return outcome ?? news
    }

    func start(from source: RestoreSource?) {
        guard let source, let mark = source.mark else {
            outcome = VerifyNews(member: me, refusal: source?.whyNoMark ?? RestoreHandler.noBackups)
            return
        }
        let test = Verify(
            node.configuration.postgresInstance, member: me, diskLimit: node.document?.diskReadOnlyAt)
        job.run { [job, progress] in
            test.run(source, to: mark, isWanted: { job.isWanted }, onProgress: { progress.value = $0 })
        } then: { [self] result in
            record(result.get { VerifyNews(member: me, refusal: "\($0)") }, triesLeft: 30)
        }
    }

    /// A member that is promoted needs its disk and its cores for clients.
    func callOffIfOutdated() {
        let isPromoted = !wasPrimary && node.document?.primaryMember == node.me
        if isPromoted || node.document?.backups(rank)?.policy.repository.location != repository { callOff() }
    }

    func callOff() { job.cancel() }

    /// The test has ended for those who ask once the document has its result, or can't be given it.
    private func record(_ news: VerifyNews, triesLeft: Int) {
        guard let result = news.result, let repository else { return outcome = news }
        node.request(.backup(.verified(result, repository: repository))) { [self] answer in
            if answer.verdict == .tryAgain, triesLeft > 0 {
                loop.after(.seconds(1)) { self.record(news, triesLeft: triesLeft - 1) }
                return
            }
            if answer.verdict != .accepted {
                Log.warning(
                    "the result of a restore test could not be recorded", [("reason", answer.reason ?? "")])
            }
            outcome = news
        }
    }
}
