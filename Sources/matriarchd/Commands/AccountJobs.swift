import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// Carries out requests on roles and databases, each on a short-lived thread and at most once per ticket.
///
/// Tickets are random and live only in memory, so one from before a restart of the agent starts nothing.
final class AccountJobs {
    /// How long a step waits for the outcome before it is answered with `running`.
    static let longestWait = Duration.seconds(1)
    /// Each takes a thread and one or two connections.
    private static let mostAtOnce = 8
    private static let mostTickets = 128
    /// A ticket that nobody asks about for this long is forgotten, with its outcome.
    private static let keepFor = Duration.seconds(60)
    /// In Base64 and escaped twice, this fits into a frame between agents.
    private static let partBytes = 32 << 10

    private final class Job {
        enum State { case unused, running, declined(String), finished(Data) }

        var state = State.unused
        var askedAt = BootClock.now()
        /// Answers the step that waits for the outcome.
        var wake: (() -> Void)?
        var isRunning: Bool { if case .running = state { true } else { false } }

        func end(as state: State) {
            (self.state, askedAt) = (state, BootClock.now())
            wake.take()?()
        }
    }

    private let node: any NodeView
    private let loop: EventLoop
    private var jobs: [String: Job] = [:]

    init(node: any NodeView, loop: EventLoop) {
        self.node = node
        self.loop = loop
    }

    func take(_ step: AccountStep, _ reply: @escaping (AccountProgress) -> Void) {
        guard let ticket = step.ticket else { return reply(AccountProgress(.ticket, issueTicket())) }
        guard let job = jobs[ticket] else { return reply(AccountProgress(.forgotten)) }
        job.askedAt = BootClock.now()
        if case .unused = job.state { start(job, step.request) }
        guard job.isRunning else { return reply(Self.progress(job.state, from: step.offset)) }
        job.wake.take()?()
        let timer = loop.after(Self.longestWait) { job.wake.take()?() }
        job.wake = { [loop, unowned job] in
            loop.cancel(timer)
            reply(Self.progress(job.state, from: step.offset))
        }
    }

    private static func progress(_ state: Job.State, from offset: Int) -> AccountProgress {
        switch state {
        case .unused, .running: return AccountProgress(.running)
        case .declined(let reason): return AccountProgress(.notNow, reason)
        case .finished(let json):
            let rest = json.dropFirst(max(0, offset))
            let text = rest.prefix(partBytes).base64EncodedString()
            return AccountProgress(rest.count > partBytes ? .part : .lastPart, text)
        }
    }

    // MARK: tickets

    private func issueTicket() -> String {
        if jobs.count >= Self.mostTickets,
            let oldest = jobs.filter({ !$0.value.isRunning }).min(by: { $0.value.askedAt < $1.value.askedAt })
        {
            jobs[oldest.key] = nil
        }
        let ticket = SecureRandom.key()
        jobs[ticket] = Job()
        forgetLater(ticket)
        return ticket
    }

    private func forgetLater(_ ticket: String) {
        loop.after(Self.keepFor) { [weak self] in
            guard let self, let job = jobs[ticket] else { return }
            let isWanted = job.isRunning || job.askedAt.elapsed < Self.keepFor
            if isWanted { forgetLater(ticket) } else { jobs[ticket] = nil }
        }
    }

    // MARK: the work

    /// Why this node may not do it now; nil when it may.
    private func obstacle(to request: AccountRequest) -> String? {
        let me = node.me
        if request.action == .endSessions || node.openPrimary == me { return nil }
        return "\(me) is not a primary that accepts writes"
    }

    private func start(_ job: Job, _ request: AccountRequest) {
        let me = node.me
        if let reason = obstacle(to: request) { return job.end(as: .declined(reason)) }
        guard let document = node.document else { return job.end(as: .declined("\(me) is in no cluster")) }
        guard jobs.values.count(where: \.isRunning) < Self.mostAtOnce else {
            return job.end(
                as: .declined("\(me) is already running \(Self.mostAtOnce) role or database commands"))
        }
        let accounts = LocalAccounts(
            node.configuration.postgresInstance, document.credentials,
            isolatesApplications: document.security?.isolatesApplications == true)
        job.state = .running
        onThread(of: job, { accounts.connect() }) { [weak self] error in
            guard let self else { return }
            // The session belongs to the Postgres that is open now. The guard ends it when it fences.
            if let reason = error.map({ "\(me): \($0)" }) ?? obstacle(to: request) {
                return job.end(as: .declined(reason))
            }
            // An outcome that can't be encoded is empty, which the command line reports as unreadable.
            onThread(of: job, { Data((try? JSON.bytes(of: accounts.perform(request))) ?? []) }) {
                job.end(as: .finished($0))
            }
        }
    }

    private func onThread<Value: Sendable>(
        of job: Job, _ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void
    ) {
        BackgroundJob("accounts", on: loop).run(work) { result in
            do { then(try result.get()) } catch { job.end(as: .declined("\(error)")) }
        }
    }
}
