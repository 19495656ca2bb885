internal import Platform
package import Supervision

/// The comment on the agent's role: which password of the operator's role was set last, and whether `attach`
/// isolates applications (docs/internals/postgres.md: Roles).
///
/// It commits together with that password, so every copy of the data has both or neither.
package enum RoleMarker {
    private static let head = "Kept by matriarchd; do not change."
    private static let isolation = " Applications are isolated."
    /// What `adopt` leaves. With the second, the operator's role keeps its password until a rotation.
    package static let adopted = "Made by matriarch adopt."
    package static let adoptedWithPassword = adopted + " The password of the operator role stays."

    package static func text(_ configuration: ManagedConfiguration) -> String {
        let revision = configuration.security?.operatorPasswordRevision ?? 0
        let isIsolating = configuration.security?.isolatesApplications == true
        return "\(head) Operator password \(revision) of cluster \(configuration.clusterID) is set."
            + (isIsolating ? isolation : "")
    }

    static func isMarker(_ comment: String?) -> Bool { comment?.hasPrefix(head) == true }

    /// The identifier of the cluster whose primary wrote the comment.
    static func cluster(in comment: String?) -> String? {
        guard isMarker(comment) else { return nil }
        return comment?.firstMatch(of: #/ of cluster (\S+) is set\./#).map { String($0.1) }
    }

    /// For a session that has no access to the cluster's document.
    static func isolatesApplications(by session: Connection, until deadline: Deadline) throws(PostgresError)
        -> Bool
    {
        try all(by: session, until: deadline).contains { $0.hasSuffix(isolation) }
    }

    static func all(by session: Connection, until deadline: Deadline) throws(PostgresError) -> [String] {
        let question = "select shobj_description(oid, 'pg_authid') from pg_roles where rolsuper"
        return try session.query(question, until: deadline).firstColumn.filter(isMarker)
    }
}
