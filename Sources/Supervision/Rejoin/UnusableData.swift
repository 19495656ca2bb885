/// The rules for a data directory that the agent must not use: one that is unusable, or one that belongs to
/// another database system.
extension Rule {
    static let unusableData = Rule(
        name: "unusable-data", why: "An unusable data directory is left alone until an operator acts.",
        applies: { node in
            node.postgres.report?.unusable != nil && !node.fence.isPostgresAlive && !node.isLeader
                && !node.isCloneAsked
                && node.store.data.state != .cloning
        },
        action: { .wait(($0.postgres.report?.unusable ?? "") + $0.reinitAdvice) })

    static let foreignData = Rule(
        name: "foreign-data",
        why: "A data directory with another system identifier is never used and never deleted.",
        applies: { $0.foreignSystem != nil },
        action: { node in
            if node.fence.isPostgresAlive { return .order(.stop(bound: node.settings.stopTimeout)) }
            return .wait(
                "\(node.foreignSystem ?? ""): move that directory away, or "
                    + "point data_directory elsewhere")
        })
}

extension Node {
    var foreignSystem: String? {
        guard let known = document?.systemIdentifier, let mine = postgres.report?.systemIdentifier,
            mine != known, !holdsOtherSystem,
            store.data.state != .cloning, store.data.state != .rewinding
        else { return nil }
        return "its data directory belongs to another system (identifier \(mine), but the cluster's is "
            + "\(known))"
    }

    /// Marks the data as stray, meaning that Postgres was promoted by hand or started without the agent.
    /// Stray data is cloned again, because it may hold different WAL under a timeline number that the cluster
    /// later assigns to another promotion.
    mutating func noteStray(_ reason: String) {
        var record = store.data
        record.isStray = true
        self.record(.stray, .warning, "\(me)'s data will be cloned again: \(reason)")
        write(record)
    }
}
