import Consensus

/// Failures that no rule can repair, as text for the operator: the failing step, Postgres' error, the remedy.
extension Node {
    /// "Postgres is unresponsive: …", with its own error where it gave one.
    var postgresCondition: String {
        let detail = postgres.report?.error ?? replayText
        return "Postgres is \(postgres.state.rawValue)" + (detail.map { ": \($0)" } ?? "")
    }

    /// Why a standby does not know where its WAL ends.
    var unsettledReason: String {
        postgres.report?.error.map { "the agent can't query Postgres: \($0)" }
            ?? replayText ?? "local WAL is being replayed"
    }

    /// Why the local Postgres is unusable until an operator acts; nil when it works or is making progress.
    var postgresFailure: String? {
        guard store.data.state == .valid || store.data.state == .joining else { return nil }
        if jobs.failureCount(of: .startStandby) >= Node.startAttempts {
            return "Postgres does not start: \(jobs.failure(of: .startStandby)?.reason ?? "")\(reinitAdvice)"
        }
        if let damage { return damage + reinitAdvice }
        guard let stall = health.stalledStart,
            now - stall.since >= Health.StalledStart.timeout
                || jobs.failureCount(of: .freeze) >= Node.startAttempts
        else { return nil }
        let why = (postgres.report?.error ?? failureText).map { " (\($0))" } ?? ""
        return "Postgres accepts no connections and WAL replay makes no progress\(why)\(reinitAdvice)"
    }

    /// The remedy to append to a message about broken data; empty when there is no primary to clone from.
    var reinitAdvice: String {
        guard let primary = openPrimary, primary != me else { return "" }
        return "; fix the cause, or clone the data again: `matriarch reinit \(me)`"
    }

    /// The message about cluster settings that Postgres failed to start with; nil when there are none.
    var settingsRefusal: String? {
        guard let refused = postgres.report?.refusedSettings else { return nil }
        let names = refused.names.joined(separator: " ")
        return "Postgres did not start with the new value of \(refused.names.joined(separator: ", ")) and "
            + "runs with the previous value: \(refused.reason). Set another value, or run "
            + "`matriarch config reset \(names)`"
    }

    mutating func watchStart() {
        switch postgres.state {
        case .standby, .primary, .absent: health.startEnded()
        case .stopped:
            if store.data.state == .cloning || store.data.state == .rewinding { health.startEnded() }
        case .starting, .unresponsive:
            let segment = postgres.report?.replaySegment
            // Before replay begins Postgres flushes the data directory, which may take minutes.
            guard segment != nil || postgres.state == .unresponsive else { return }
            health.stillStarting(atSegment: segment, at: now)
        }
    }

    /// A start is retried, because it may fail for a passing reason such as a lack of memory.
    static let startAttempts = 3
}
