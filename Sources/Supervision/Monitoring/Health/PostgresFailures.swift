import Consensus

/// Builds the operator's messages about Postgres failures that the agent can't repair by itself. A message
/// names the step that failed, the error from Postgres, and the remedy.
extension Node {
    /// A description of the state of Postgres, such as "Postgres is unresponsive". It is followed by the
    /// error from Postgres or by the progress of WAL replay, if either is known.
    var postgresCondition: String {
        let detail = postgres.report?.error ?? replay.replayText
        return "Postgres is \(postgres.state.rawValue)" + (detail.map { ": \($0)" } ?? "")
    }

    /// The reason why this standby does not yet know the LSN at which its WAL ends.
    var unknownWALEndReason: String {
        postgres.report?.error.map { "the agent can't query Postgres: \($0)" }
            ?? replay.replayText ?? "local WAL is being replayed"
    }

    /// The reason why the local Postgres is unusable until an operator intervenes. It is nil if Postgres
    /// works or is making progress.
    var postgresFailure: String? {
        guard store.data.state == .valid || store.data.state == .joining else { return nil }
        if jobs.failureCount(of: .startStandby) >= PostgresJobs.startAttempts {
            return "Postgres does not start: \(jobs.failure(of: .startStandby)?.reason ?? "")\(reinitAdvice)"
        }
        if let damage { return damage + reinitAdvice }
        guard let stall = health.stalledStart,
            now - stall.since >= PostgresHealthState.StalledStart.timeout
                || jobs.failureCount(of: .freeze) >= PostgresJobs.startAttempts
        else { return nil }
        let why = (postgres.report?.error ?? jobs.failureText).map { " (\($0))" } ?? ""
        return "Postgres accepts no connections and WAL replay makes no progress\(why)\(reinitAdvice)"
    }

    /// The advice to append to a message about damaged data, which suggests `matriarch reinit`. It is empty
    /// if there is no other primary to clone from.
    var reinitAdvice: String {
        guard let primary = openPrimary, primary != me else { return "" }
        return "; fix the cause, or clone the data again: `matriarch reinit \(me)`"
    }

    mutating func watchStart() {
        switch postgres.state {
        case .standby, .primary, .absent: health.startEnded()
        case .stopped:
            if store.data.state == .cloning || store.data.state == .rewinding { health.startEnded() }
        case .starting, .unresponsive:
            let segment = postgres.report?.replaySegment
            // The time before WAL replay begins does not count as a stall, because Postgres first flushes the
            // data directory to disk, which may take minutes.
            guard segment != nil || postgres.state == .unresponsive else { return }
            health.stillStarting(atSegment: segment, at: now)
        }
    }
}

extension LocalPostgresState {
    /// A message about new cluster-wide settings with which Postgres failed to start, or nil if there are no
    /// such settings.
    var settingsRefusal: String? {
        guard let refused = report?.refusedSettings else { return nil }
        let names = refused.names.joined(separator: " ")
        return "Postgres did not start with the new value of \(refused.names.joined(separator: ", ")) and "
            + "runs with the previous value: \(refused.reason). Set another value, or run "
            + "`matriarch config reset \(names)`"
    }
}

extension PostgresJobs {
    /// The number of failed attempts to start Postgres after which the failure is reported to the operator. A
    /// single attempt may fail for a temporary reason, such as a lack of memory.
    static let startAttempts = 3
}
