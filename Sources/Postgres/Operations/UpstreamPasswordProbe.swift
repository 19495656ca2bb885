internal import Platform
internal import Supervision

/// Finds out which password of the replication role another server (the source) currently accepts.
///
/// A password change reaches the standbys through the WAL. So a cascading standby, a standby that has stopped
/// receiving WAL, or a primary that was just promoted may still expect an earlier password.
struct UpstreamPasswordProbe {
    let instance: PostgresInstance

    /// The timeout for one login attempt. It is short, because the steps of a failover may be queued behind
    /// this login on the same worker thread.
    private static let timeout = Duration.seconds(2)

    func accepted(by source: Upstream) throws(PostgresError) -> String {
        try source.firstAcceptedPassword { password throws(PostgresError) in
            try logIn(to: source, with: password)
        }
    }

    private func logIn(to source: Upstream, with password: String) throws(PostgresError) {
        // The test login has its own `application_name`. With the standby's name, the connection would appear
        // as that standby in `pg_stat_replication`.
        let own = ["password": password, "replication": "true", "application_name": "matriarch_password"]
        let parameters = source.parameters(from: instance).merging(own) { $1 }
        _ = try Connection.open(parameters, until: .after(Self.timeout))
    }

    /// Returns `order` with the password of each of its source servers replaced by the password that the
    /// server accepts. A `follow` order is not changed, because `FollowUpstreamOperation` tests the passwords
    /// itself, and only if the standby is not streaming.
    func settled(in order: PostgresOperation) -> PostgresOperation {
        switch order {
        case .clone(var plan):
            plan.source = settled(plan.source)
            return .clone(plan)
        case .rewind(var plan):
            plan.source = settled(plan.source)
            plan.siblings = plan.siblings.map { settled($0) }
            return .rewind(plan)
        case .fetchSlots(var plan):
            plan.source = settled(plan.source)
            return .fetchSlots(plan)
        case .fetchWAL(var plan):
            plan.source = settled(plan.source)
            return .fetchWAL(plan)
        case .compareWAL(var plan):
            plan.upstream = settled(plan.upstream)
            return .compareWAL(plan)
        case .makeRoom(var plan):
            plan.source = plan.source.map { settled($0) }
            return .makeRoom(plan)
        case .checkpoint(let successor, let warming):
            return .checkpoint(successor: successor, warming: warming.map { settled($0) })
        case .follow, .initialize, .startStandby, .startPrimary, .stop, .freeze, .rereadWAL, .promote,
            .configure,
            .tendSlots, .archive, .upgrade, .surveySource, .clients:
            return order
        }
    }

    /// Returns `source` with the password that the server accepts. If every login fails, the newest password
    /// is kept, and the operation reports the error when it connects.
    func settled(_ source: Upstream) -> Upstream {
        guard !source.formerPasswords.isEmpty, let password = try? accepted(by: source) else { return source }
        var source = source
        source.password = password
        return source
    }
}

extension Upstream {
    /// Returns the first password with which `logIn` succeeds, beginning with the newest. An earlier password
    /// is tried only after the error `invalid_password` (28P01); any other error is thrown.
    func firstAcceptedPassword(by logIn: (String) throws(PostgresError) -> Void) throws(PostgresError)
        -> String
    {
        var tried = password
        for former in formerPasswords {
            do {
                try logIn(tried)
                return tried
            } catch {
                guard error.state == SQLState("28P01") else { throw error }
            }
            tried = former
        }
        try logIn(tried)
        return tried
    }
}
