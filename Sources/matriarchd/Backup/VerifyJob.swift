import Backup
import Consensus
import Platform
import Supervision

/// One restore test on this member. The job restores the backup up to a WAL position that the primary has
/// provided, and records the result in the cluster's replicated state.
final class VerifyJob {
    private let node: any NodeView
    private let loop: EventLoop
    private let job: BackgroundJob
    private let progress = SharedValue<RestoreProgress?>(nil)
    let rank: RepositoryOrdinal
    private let repository: String?
    private let wasPrimary: Bool
    private var outcome: RestoreTestProgress?
    /// The identifiers of the requests that poll for this test's result.
    var tickets: Set<String> = []

    init(_ rank: RepositoryOrdinal, node: any NodeView, loop: EventLoop) {
        self.rank = rank
        (self.node, self.loop, job) = (node, loop, BackgroundJob("verify", on: loop))
        repository = node.document?.backups(rank)?.policy.repository.location
        wasPrimary = node.document?.primaryMember == node.me
    }

    private var me: String { node.me.name }
    var isRunning: Bool { outcome == nil }

    var news: RestoreTestProgress {
        var news = RestoreTestProgress(member: me)
        news.progress = progress.value
        return outcome ?? news
    }

    func start(from source: RestoreSource?) {
        guard let source, let mark = source.mark else {
            outcome = RestoreTestProgress(member: me, refusal: source?.whyNoMark ?? RestoreHandler.noBackups)
            return
        }
        let test = RestoreTestRunner(
            node.configuration.postgresInstance, member: me, diskLimit: node.document?.diskReadOnlyAt)
        job.run { [job, progress] in
            test.run(source, to: mark, isWanted: { job.isWanted }, onProgress: { progress.value = $0 })
        } then: { [self] result in
            record(result.get { RestoreTestProgress(member: me, refusal: "\($0)") }, triesLeft: 30)
        }
    }

    /// Cancels the test if the repository has changed, or if this member has been promoted. A new primary
    /// needs its disk and CPUs for its clients.
    func callOffIfOutdated() {
        let isPromoted = !wasPrimary && node.document?.primaryMember == node.me
        if isPromoted || node.document?.backups(rank)?.policy.repository.location != repository { callOff() }
    }

    func callOff() { job.cancel() }

    /// Submits the test's result to the cluster, with retries. Callers see the test as finished only once the
    /// result has been accepted, or submitting it has finally failed.
    private func record(_ news: RestoreTestProgress, triesLeft: Int) {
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
