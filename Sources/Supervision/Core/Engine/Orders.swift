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
    mutating func orderProgressed(_ id: JobID, _ text: String, isWaiting: Bool) {
        guard let job = jobs.progressed(id, text, isWaiting: isWaiting, at: now) else { return }
        record(.progress, .info, "\(me) is \(job.order.kind.activity): \(text)")
    }

    mutating func orderNoted(_ id: JobID, _ text: String) {
        guard jobs.running(id)?.order.kind.lane.recordsNotes == true else { return }
        record(.note, .notice, "\(me): \(text)")
    }

    mutating func cancelOrder(because reason: String) {
        guard let job = jobs.cancelForeground() else { return }
        emit(.cancelOrder(job.id))
        record(.cancelled, .notice, "\(me) cancelled \(job.order.kind.activity): \(reason)")
    }

    /// Returns whether an operation of this kind may start now: either the last attempt did not fail, or the
    /// retry delay after the failure has passed.
    func mayTry(_ kind: PostgresOperationKind) -> Bool {
        jobs.failure(of: kind).map { now >= $0.retryAt } ?? true
    }
}
