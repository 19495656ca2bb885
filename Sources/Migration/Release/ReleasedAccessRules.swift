internal import Platform
internal import Postgres
internal import Supervision

/// Generates the pg_hba.conf and pg_ident.conf for a member that `matriarch release` converts to a plain
/// Postgres.
///
/// Without Matriarch's proxy, Postgres sees each client's real address. The rules therefore need no alias
/// addresses for proxied clients, and can recognize other members by their address.
struct ReleasedAccessRules {
    let member: ReleasedMember
    /// Whether replication connections must use TLS.
    let isEncrypted: Bool

    private static let map = "local_superuser"

    private var credentials: Credentials { member.document.credentials }
    private var policy: AccessPolicy? { member.document.security?.access }

    /// The superuser role that can always log in over the Unix socket without a password, whatever the
    /// operator's rules say.
    var localRole: String { policy == nil ? credentials.operatorRole : credentials.adminRole }

    var hba: String {
        let replication = "\"\(credentials.replicationRole)\""
        let addresses = member.dataMembers.map(\.address).flatMap { host in
            let found = HostAddressCache.ofMember(at: host)
            return found.isEmpty ? [host] : found
        }
        let sources = AccessFileGenerator.sources(addresses + ["127.0.0.1", "::1"])
        let kind = isEncrypted ? "hostssl" : "host"
        let own =
            [
                "# From `matriarch release`.",
                "# This superuser logs in over the Unix socket by peer authentication, without a password.",
                peerLine(credentials.adminRole),
                "host  all,replication  \"\(credentials.adminRole)\"  all  reject",
                "# Replication. Add a line here for each further standby.",
                "local  all,replication  \(replication)  scram-sha-256",
            ] + sources.map { "\(kind)  all,replication  \(replication)  \($0)  scram-sha-256" }
            + ["host  all,replication  \(replication)  all  reject", "", "# People and applications."]
        let superuser = peerLine(credentials.operatorRole)
        guard let policy else {
            return AccessFileGenerator.text(own + [superuser]) + AccessPolicy.defaultRules()
        }
        // The blank line is needed if the operator's last rule ends with a backslash, which would otherwise
        // continue onto the next line.
        return AccessFileGenerator.text(
            own + [policy.rules, "", "# Peer login for this superuser, if no rule above matches.", superuser])
    }

    var ident: String {
        let lines = [credentials.adminRole, credentials.operatorRole].flatMap { role in
            [CurrentUser.name, "root"].map { "\(Self.map)  \"\($0)\"  \"\(role)\"" }
        }
        return AccessFileGenerator.text(["# From `matriarch release`."] + lines) + (policy?.ident ?? "")
    }

    private func peerLine(_ role: String) -> String {
        "local  all,replication  \"\(role)\"  peer map=\(Self.map)"
    }
}
