internal import Supervision

/// The declarations of the commands for access rules (pg_hba.conf), certificates, and the rotation of secrets
/// and passwords.
extension CommandTable {
    private static let changeFlags = [dryRun, CommandFlag(.yes, help: "do not ask for confirmation"), noWait]

    static let access = [
        CommandDefinition(
            id: .accessSet, summary: "Replace the cluster's pg_hba.conf rules.",
            details: """
                FILE is in pg_hba.conf format; give - to read standard input. Matriarch puts the rules that
                the agents need before your rules. A connection that no rule allows is refused. Addresses in
                the rules match the client's real address, whichever node and port the client connects
                through.

                Postgres on every reachable member tests the rules first. If any member rejects them, nothing
                is changed. Open sessions are not affected.

                Included files are read once, when you run the command, and become part of the rules. The
                rules and the user name maps together may be up to \(AccessPolicy.mostBytes >> 10) kB in size,
                including comments.
                """,
            operand: CommandOperand(.file),
            flags: [
                CommandFlag(
                    .ident, "FILE",
                    help: "a pg_ident.conf with user name maps (default: keep the current maps)")
            ]
                + changeFlags,
            place: .agent),
        CommandDefinition(
            id: .accessShow, summary: "Print the cluster's pg_hba.conf rules.",
            details: """
                You can edit the output and give it to `matriarch access set`. Secrets and comments in the
                rules are shown only to root and the agent's user.
                """,
            flags: [
                CommandFlag(.effective, help: "print the complete file that Postgres reads on this node"),
                CommandFlag(.maps, help: "print pg_ident.conf instead"),
            ],
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandDefinition(
            id: .accessCheck, summary: "Show which pg_hba.conf rule applies to a login.",
            details: """
                The exit code is 0 if the rules allow the connection, and 1 if they reject it. The command
                does not test a password. Line numbers refer to the output of `matriarch access show`.
                """,
            flags: [
                CommandFlag(.user, "ROLE", help: "the role that logs in"),
                CommandFlag(
                    .database, "NAME",
                    help: "the database to connect to, or the word replication for physical replication"),
                CommandFlag(
                    .address, "ADDRESS",
                    help: "the client's IP address, or the word local for Postgres' Unix socket"
                ),
                CommandFlag(.tls, help: "assume that the client uses TLS"),
            ],
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandDefinition(
            id: .accessReset, summary: "Remove the cluster's pg_hba.conf rules.",
            details: """
                Removes the cluster's pg_hba.conf rules and its user name maps (pg_ident.conf). Afterwards,
                every role that has a password may log in from any address.
                """,
            flags: changeFlags, place: .agent),
    ]

    static let certificates = [
        CommandDefinition(
            id: .certificateAuthority,
            summary: "Print the cluster's CA certificate, which clients use as sslrootcert.",
            details: """
                Prints the certificate of Matriarch's built-in certificate authority (CA). With this
                certificate, clients can connect to any node with sslmode=verify-full. The certificate is the
                same on all nodes, and changes only when you run `matriarch secret rotate`. The command is
                refused while the setting tls is off.
                """,
            isReadOnly: true, place: .agent, exits: retryExits)
    ]

    private static let rotationFlags = [dryRun, neverAsked]

    static let rotation = [
        CommandDefinition(
            id: .secretRotate, summary: "Replace the cluster secret without downtime.",
            details: """
                Also replaces the agents' built-in certificate authority. Writes and open sessions are not
                interrupted. Each agent writes the new secret to its cluster_secret_file.

                A member that is unreachable gets the new secret when it returns. Until then, anyone who has
                the old secret can still connect under that member's name. If the member will not return,
                remove it with `matriarch member remove`.
                """,
            flags: rotationFlags, place: .leader),
        CommandDefinition(
            id: .passwordRotate, summary: "Change the password of the operator role or the replication role.",
            details: """
                ROLE is the word operator or replication. Writes, open sessions and replication are not
                interrupted. The new password is random, unless you supply one with --password-file. It is
                never printed; each member stores it in its state_directory.
                """,
            operand: CommandOperand(.role),
            flags: [
                CommandFlag(
                    .passwordFile, "FILE",
                    help: "a file with the new password on one line, "
                        + "at most \(PasswordValidator.mostBytes) bytes; - for stdin"
                )
            ] + rotationFlags, place: .leader),
    ]

    /// The arguments that the `matriarch` program adds to a command's request, and that a user cannot type as
    /// flags. Most of them are secrets, which must not be flags because every user of the machine can see a
    /// process's command line.
    static let internalArguments: [CommandID: [Flag]] = [
        .secretRotate: [.key, .secret], .passwordRotate: [.password], .clusterDemote: [.password],
        .checks: [.round],
    ]
}

/// The agent's reply to `matriarch certificate authority`.
public struct CACertificateReply: Codable, Sendable {
    /// The certificate of the cluster's built-in certificate authority, in PEM format.
    public var certificate: String
    /// The names of the members whose Postgres presents a certificate that the built-in authority did not
    /// issue.
    public var ownCertificates: [String]

    private enum CodingKeys: String, CodingKey {
        case certificate
        case ownCertificates = "own_certificates"
    }

    public init(certificate: String, ownCertificates: [String]) {
        (self.certificate, self.ownCertificates) = (certificate, ownCertificates)
    }
}
