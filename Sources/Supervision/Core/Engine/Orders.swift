// An order is an operation that the agent runs on the local Postgres, such as a start or a clone. This
// file has the rules that wait for a running order or for the first inspection of Postgres, the events that
// are logged about orders, and the check of an order's retry delay.

extension Rule {
    static let orderRunning = Rule(
        name: "order-running",
        why: "The agent waits for the running operation on Postgres before it starts another.",
        applies: { $0.jobs.foreground != nil },
        action: { node in
            guard let job = node.jobs.foreground else { return .wait(nil) }
            let failure = node.jobs.failure(of: job.order.kind).map {
                "; the last attempt failed: \($0.reason)"
            }
            let detail = job.progress.map { ", \($0)" } ?? failure ?? ""
            return .wait("the agent is \(job.order.kind.activity)\(detail)")
        })

    static let postgresUnknown = Rule(
        name: "postgres-unknown",
        why: "The agent decides nothing before it has inspected the data directory.",
        applies: { $0.postgres.report == nil }, action: { _ in .wait("the agent is inspecting Postgres") })
}

extension Node {
    mutating func recordStart(of order: PostgresOrder) {
        func announce(_ kind: EventKind) { record(kind, .info, "\(me) is \(order.kind.activity)") }
        switch order {
        case .checkpoint, .configure, .tendSlots, .archive, .makeRoom, .fetchWAL, .surveySource, .clients,
            .compareWAL:
            return
        case .fetchSlots(let plan):
            let what = "the logical slots \(plan.slots.joined(separator: ", ")) of \(plan.source.member)"
            record(
                .fetchSlots, .notice,
                "\(me) is copying \(what). The copies become usable when Postgres on \(me) restarts")
        case .promote(let plan):
            record(.promote, .notice, "promoting \(me) on timeline \(plan.timeline)")
        case .follow(let upstream): record(.follow, .info, "\(me) follows \(upstream.member)")
        case .clone(let plan):
            let other = plan.backup == nil ? "" : " or the backup repository"
            record(.clone, .notice, "\(me) is being cloned from \(plan.source.member)\(other)")
        case .rewind(let plan):
            record(.rewind, .notice, "\(me) is being rewound to \(plan.source.member)'s timeline")
        case .stop:
            guard !switchover.isRunning, let reason = stopWithoutSwitchover else { return announce(.stop) }
            record(
                .stop, .warning,
                "\(me) is stopping Postgres without a switchover. Its agent was told to stop, and could "
                    + "not hand over the primary role first: \(reason)")
        case .initialize: announce(.initialize)
        case .startStandby: announce(.startStandby)
        case .startPrimary: announce(.startPrimary)
        case .freeze: announce(.freeze)
        case .upgrade: announce(.upgrade)
        }
    }

    mutating func orderProgressed(_ id: JobID, _ text: String, isWaiting: Bool) {
        guard let job = jobs.progressed(id, text, isWaiting: isWaiting, at: now) else { return }
        record(.progress, .info, "\(me) is \(job.order.kind.activity): \(text)")
    }

    mutating func orderNoted(_ id: JobID, _ text: String) {
        let noted = [jobs.foreground, jobs.background, jobs.archive, jobs.upgrade]
        guard noted.contains(where: { $0?.id == id }) else { return }
        record(.note, .notice, "\(me): \(text)")
    }

    mutating func cancelOrder(because reason: String) {
        guard let job = jobs.cancelForeground() else { return }
        emit(.cancelOrder(job.id))
        record(.cancelled, .notice, "\(me) cancelled \(job.order.kind.activity): \(reason)")
    }

    /// Returns whether an operation of this kind may start now: either the last attempt did not fail, or the
    /// retry delay after the failure has passed.
    func mayTry(_ kind: OrderKind) -> Bool { jobs.failure(of: kind).map { now >= $0.retryAt } ?? true }

    var failureText: String? { jobs.lastFailure.map { "\($0.kind.activity) failed: \($0.reason)" } }
}
