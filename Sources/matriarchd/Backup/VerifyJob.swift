import Config
import Consensus
import Platform
import Postgres
import Supervision
import Synchronization

/// One restore test on this member, from the primary's mark to the result in the document.
final class VerifyJob {
    /// What the test's thread and the control thread share.
    private final class Shared: Sendable {
        let isWanted = Atomic(true)
        let progress = Mutex<RestoreProgress?>(nil)
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let request: NodeRequest
    private let shared = Shared()
    private let repository: String?
    private let wasPrimary: Bool
    private var outcome: VerifyNews?
    /// Who has asked for this test.
    var tickets: Set<String> = []

    init(node: any NodeView, loop: EventLoop, request: @escaping NodeRequest) {
        (self.node, self.loop, self.request) = (node, loop, request)
        repository = node.document?.backup?.repository.location
        wasPrimary = node.document?.primaryMember == node.settings.member.id
    }

    private var me: String { node.settings.member.id.name }
    var isRunning: Bool { outcome == nil }

    var news: VerifyNews {
        var news = VerifyNews(member: me)
        news.progress = shared.progress.withLock { $0 }
        return outcome ?? news
    }

    func start(from source: RestoreSource?) {
        guard let source, let mark = source.mark else {
            outcome = VerifyNews(member: me, refusal: source?.whyNoMark ?? RestoreHandler.noBackups)
            return
        }
        let (instance, shared) = (node.configuration.postgresInstance, shared)
        let test = Verify(instance, member: me, diskLimit: node.document?.diskReadOnlyAt)
        let work: @Sendable () -> VerifyNews = {
            test.run(
                source, to: mark, isWanted: { shared.isWanted.load(ordering: .relaxed) },
                onProgress: { progress in shared.progress.withLock { $0 = progress } })
        }
        do {
            let worker = try WorkerThread(name: "verify", loop: loop, capacity: 1)
            defer { worker.stop(join: false) }
            try worker.submit(work) { self.record($0, triesLeft: 30) }
        } catch { outcome = VerifyNews(member: me, refusal: "\(error)") }
    }

    /// A member that is promoted needs its disk and its cores for clients.
    func callOffIfOutdated() {
        let isPromoted = !wasPrimary && node.document?.primaryMember == node.settings.member.id
        if isPromoted || node.document?.backup?.repository.location != repository { callOff() }
    }

    func callOff() { shared.isWanted.store(false, ordering: .relaxed) }

    /// The test has ended for those who ask once the document has its result, or can't be given it.
    private func record(_ news: VerifyNews, triesLeft: Int) {
        guard let result = news.result, let repository else { return outcome = news }
        request(.backup(.verified(result, repository: repository))) { [self] answer in
            if answer.verdict == .tryAgain, triesLeft > 0 {
                loop.at(BootClock.now() + 1_000_000_000) { self.record(news, triesLeft: triesLeft - 1) }
                return
            }
            if answer.verdict != .accepted {
                Log.warning("the result of a restore test is not recorded", [("reason", answer.reason ?? "")])
            }
            outcome = news
        }
    }
}
