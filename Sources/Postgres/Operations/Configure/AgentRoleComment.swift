internal import Platform
package import Supervision

/// Writes and parses the SQL comment (`COMMENT ON ROLE`) that the agent stores on its own role. The comment
/// records which revision of the operator role's password was set last, and whether the `attach` command
/// denies other roles access to an application's database (docs/internals/postgres.md: Roles).
///
/// The comment is committed in the same transaction as that password, so every copy of the data has both or
/// neither.
package enum AgentRoleComment {
    private static let head = "Kept by matriarchd; do not change."
    private static let isolation = " Applications are isolated."
    /// The comment that `matriarch adopt` puts on the agent's role. If it puts `adoptedWithPassword` there
    /// instead, the operator's role keeps its existing password until the password is rotated.
    package static let adopted = "Made by matriarch adopt."
    package static let adoptedWithPassword = adopted + " The password of the operator role stays."

    package static func text(_ configuration: ManagedConfiguration) -> String {
        let revision = configuration.security?.operatorPasswordRevision ?? 0
        let isIsolating = configuration.security?.isolatesApplications == true
        return "\(head) Operator password \(revision) of cluster \(configuration.clusterID) is set."
            + (isIsolating ? isolation : "")
    }

    static func isMarker(_ comment: String?) -> Bool { comment?.hasPrefix(head) == true }

    /// Returns the identifier of the cluster whose primary wrote the role comment; nil if no primary wrote
    /// it.
    static func cluster(in comment: String?) -> String? {
        guard isMarker(comment) else { return nil }
        return comment?.firstMatch(of: #/ of cluster (\S+) is set\./#).map { String($0.1) }
    }

    /// Reads from the role comments whether `attach` denies other roles access to an application's database.
    /// It serves callers that have a SQL session, but no access to the cluster's shared state.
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
