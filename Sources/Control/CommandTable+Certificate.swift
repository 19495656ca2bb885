extension CommandTable {
    static let certificates = [
        CommandEntry(
            id: .certificateAuthority, aliases: [],
            summary: "Print the certificate of the agents' authority, for clients' sslrootcert.",
            details: """
                With it sslmode=verify-full works through every node. It is the same on all nodes, and \
                changes only with `matriarch secret rotate`. It is refused while tls is off.
                """,
            flags: [], isReadOnly: true, place: .agent, exits: [.done, .refused, .unreachable, .tryAgain])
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
