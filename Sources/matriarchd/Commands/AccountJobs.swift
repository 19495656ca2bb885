import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// Executes requests that manage Postgres roles and databases, each on a short-lived thread. A client first
/// gets a ticket, and then polls with it. Each ticket's request is executed at most once.
///
/// Tickets are random and are kept only in memory. So a ticket from before a restart of the agent is unknown,
/// and can't execute its request again.
final class AccountJobs {
    /// How long a poll waits for the result before it is answered with `running`.
    static let longestWait = Duration.seconds(1)
    /// The maximum number of requests that run concurrently. Each uses a thread and one or two Postgres
    /// connections.
    private static let mostAtOnce = 8
    private static let mostTickets = 128
    /// How long a ticket and its result are kept after the client's last poll.
    private static let keepFor = Duration.seconds(60)
    /// The maximum number of bytes of a result in one answer. A part of this size still fits into a frame
    /// between agents after it has been encoded in Base64 and JSON-escaped twice.
    private static let partBytes = 32 << 10

    /// The state of the request that belongs to one ticket.
    private final class Job {
        enum State { case unused, running, declined(String), finished(Data) }

        var state = State.unused
        var askedAt = BootClock.now()
        /// A callback that answers the poll that is waiting for the result; nil if no poll is waiting.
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

    func handle(_ step: AccountRequestMessage, _ reply: @escaping (AccountRequestReply) -> Void) {
        guard let ticket = step.ticket else { return reply(AccountRequestReply(.ticket, issueTicket())) }
        guard let job = jobs[ticket] else { return reply(AccountRequestReply(.forgotten)) }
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

    private static func progress(_ state: Job.State, from offset: Int) -> AccountRequestReply {
        switch state {
        case .unused, .running: return AccountRequestReply(.running)
        case .declined(let reason): return AccountRequestReply(.notNow, reason)
        case .finished(let json):
            let rest = json.dropFirst(max(0, offset))
            let text = rest.prefix(partBytes).base64EncodedString()
            return AccountRequestReply(rest.count > partBytes ? .part : .lastPart, text)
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

    /// Returns the reason why this node may not execute the request now, or nil if it may.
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
        let accounts = LocalAccountExecutor(
            node.configuration.postgresInstance, document.credentials,
            isolatesApplications: document.security?.isolatesApplications == true)
        job.state = .running
        onThread(of: job, { accounts.connect() }) { [weak self] error in
            guard let self else { return }
            // After connecting, this node checks again that it is the primary, so that the session is known
            // to be on a Postgres that accepts writes. If that primary loses its lease later, the guard (the
            // parent process of Postgres) kills the session too.
            if let reason = error.map({ "\(me): \($0)" }) ?? obstacle(to: request) {
                return job.end(as: .declined(reason))
            }
            // If the result can't be encoded, empty data is sent, which the command-line tool reports as
            // unreadable.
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
