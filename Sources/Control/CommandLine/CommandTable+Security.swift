internal import Supervision

extension CommandTable {
    private static let changeFlags = [dryRun, CommandFlag(.yes, help: "do not ask on a terminal"), noWait]

    static let access = [
        CommandEntry(
            id: .accessSet, summary: "Replace the cluster's pg_hba.conf rules.",
            details: """
                FILE is a pg_hba.conf, or - for standard input. The agents' own lines stand before it, and
                what no line allows is refused. An address is the client's, through whichever node and port it
                comes. Every reachable member's Postgres tests the rules first: if one rejects them, nothing
                is changed. Open sessions go on.

                Includes are read now, and become part of the rules. Rules and maps together may take
                \(AccessPolicy.mostBytes >> 10) kB, with their comments.
                """,
            operand: CommandOperand(.file),
            flags: [CommandFlag(.ident, "FILE", help: "a pg_ident.conf; the maps stay when left out")]
                + changeFlags,
            place: .agent),
        CommandEntry(
            id: .accessShow, summary: "Print the cluster's pg_hba.conf rules.",
            details: """
                The output can be edited and given to `matriarch access set`. Only root and the agent's user
                see secrets and comments.
                """,
            flags: [
                CommandFlag(.effective, help: "print the file that this node's Postgres reads"),
                CommandFlag(.maps, help: "print pg_ident.conf instead"),
            ],
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandEntry(
            id: .accessCheck, summary: "Say which rule decides on a login.",
            details: """
                Exits with 0 if the client may try to log in, and with 1 if it is refused. It tries no
                password. Line numbers are those of `matriarch access show`.
                """,
            flags: [
                CommandFlag(.user, "ROLE", help: "the role that logs in"),
                CommandFlag(.database, "NAME", help: "its database; replication for physical replication"),
                CommandFlag(.address, "ADDRESS", help: "the client's IP address; local for Postgres' socket"),
                CommandFlag(.tls, help: "the client uses TLS"),
            ],
            isReadOnly: true, place: .agent, exits: retryExits),
        CommandEntry(
            id: .accessReset, summary: "Remove the cluster's pg_hba.conf rules.",
            details: """
                Every role with a password may then log in from anywhere. The user name maps are removed too.
                """,
            flags: changeFlags, place: .agent),
    ]

    static let certificates = [
        CommandEntry(
            id: .certificateAuthority,
            summary: "Print the certificate of the agents' authority, for clients' sslrootcert.",
            details: """
                With it sslmode=verify-full works through every node. It is the same on all nodes, and \
                changes only with `matriarch secret rotate`. It is refused while tls is off.
                """,
            isReadOnly: true, place: .agent, exits: retryExits)
    ]

    private static let rotationFlags = [dryRun, neverAsked]

    static let rotation = [
        CommandEntry(
            id: .secretRotate, summary: "Replace the cluster secret on the running cluster.",
            details: """
                The agents' certificate authority is replaced too. Writes and sessions go on. Each agent
                writes the new secret to its cluster_secret_file. A member that is away catches up when it
                returns; until then, or until `matriarch member remove`, the former secret is accepted in its
                name.
                """,
            flags: rotationFlags, place: .leader),
        CommandEntry(
            id: .passwordRotate, summary: "Replace the operator's or the replication password.",
            details: """
                ROLE is operator or replication. Writes, sessions and replication go on. The password is
                random unless a file gives it, and is never printed: each member keeps it in state_directory.
                """,
            operand: CommandOperand(.role),
            flags: [
                CommandFlag(
                    .passwordFile, "FILE",
                    help: "its one line is the password, at most \(PasswordText.mostBytes) bytes; - for stdin"
                )
            ] + rotationFlags, place: .leader),
    ]

    /// The secrets that the command line sends along. They are no flags, since every user sees arguments.
    static let drawnArguments: [CommandID: [Flag]] = [
        .secretRotate: [.key, .secret], .passwordRotate: [.password], .clusterDemote: [.password],
        .checks: [.round],
    ]
}

/// The answer to `matriarch certificate authority`.
public struct AuthorityAnswer: Codable, Sendable {
    /// In PEM form.
    public var certificate: String
    /// The members that present another certificate, which this authority does not verify.
    public var ownCertificates: [String]

    private enum CodingKeys: String, CodingKey {
        case certificate
        case ownCertificates = "own_certificates"
    }

    public init(certificate: String, ownCertificates: [String]) {
        (self.certificate, self.ownCertificates) = (certificate, ownCertificates)
    }
}
