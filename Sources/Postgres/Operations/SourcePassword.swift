internal import Platform
internal import Supervision

/// Finds the password of the replication role that a source accepts.
///
/// A password reaches standbys by WAL. So a relay, a frozen standby or a primary that was just promoted may
/// still expect a former one.
struct SourcePassword {
    let instance: PostgresInstance

    /// For one login. It is short, because a failover may wait for the same lane.
    private static let timeout = Duration.seconds(2)

    func accepted(by source: Upstream) throws(PostgresError) -> String {
        try source.firstAcceptedPassword { password throws(PostgresError) in
            try logIn(to: source, with: password)
        }
    }

    private func logIn(to source: Upstream, with password: String) throws(PostgresError) {
        // Under the standby's own name it would show as that standby in pg_stat_replication.
        let own = ["password": password, "replication": "true", "application_name": "matriarch_password"]
        let parameters = source.parameters(from: instance).merging(own) { $1 }
        _ = try Connection.open(parameters, until: .after(Self.timeout))
    }

    /// The order with the passwords that its sources accept. `Follow` asks for its own, and only when no
    /// stream runs.
    func settled(in order: PostgresOrder) -> PostgresOrder {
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
        case .follow, .initialize, .startStandby, .startPrimary, .stop, .freeze, .promote, .configure,
            .tendSlots, .archive, .upgrade, .surveySource, .clients:
            return order
        }
    }

    /// A source that accepts no login keeps the newest password, and the operation reports its error.
    func settled(_ source: Upstream) -> Upstream {
        guard !source.formerPasswords.isEmpty, let password = try? accepted(by: source) else { return source }
        var source = source
        source.password = password
        return source
    }
}

extension Upstream {
    /// Tries the newest password first, and the next one only when a password is refused.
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
