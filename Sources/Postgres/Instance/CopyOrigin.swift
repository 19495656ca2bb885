internal import Platform
internal import Supervision

/// What a copy of a member's data directory says of the cluster that it came from.
public struct CopyOrigin: Sendable {
    public let systemIdentifier: UInt64
    /// The addresses of the origin's members, as far as the copy's pg_hba names them.
    public let addresses: Set<String>
    /// Whether an operator has recovered the copy with settings of their own, and stopped it. That is how a
    /// cluster is replaced on its own machines by hand.
    public let isRecoveredByHand: Bool
    private let managed: String

    private static let secretHeading = "# The checksum of the cluster secret is "

    package init(of copy: PostgresInstance) throws {
        let control = try ControlData.read(copy)
        systemIdentifier = control.systemIdentifier
        managed = (try? Files.readText(copy.data(ManagedSettings.fileName))) ?? ""
        isRecoveredByHand = control.state == .shutDown && !managed.hasPrefix(AccessRules.heading)
        let hba = (try? Files.readText(AccessRules.hbaFile(copy))) ?? ""
        let own = hba.split(separator: "\n").prefix { $0 != AccessRules.rulesHeading }
        addresses = Set(
            own.compactMap { line in
                if line.hasPrefix(AccessRules.nameHeading) {
                    return String(line.dropFirst(AccessRules.nameHeading.count))
                }
                let words = line.split(separator: " ")
                guard words.count > 4, words[1] == "all,replication", words[0].hasPrefix("host"),
                    words[4] != "reject"
                else { return nil }
                return String(words[3].prefix { $0 != "/" }.filter { $0 != "\"" })
            })
    }

    /// A copy of release 0.2 does not say which secret its origin has.
    public var knowsSecret: Bool { managed.contains(Self.secretHeading) }

    public func hasSecret(hexadecimal: String) -> Bool {
        managed.contains(Self.secretHeading + Self.mark(ofSecret: hexadecimal) + ".\n")
    }

    /// Tells one secret from another. It gives away 32 of a secret's 256 bits at most.
    public static func mark(ofSecret hexadecimal: String) -> String {
        String(CRC32C.checksum(hexadecimal.utf8), radix: 16)
    }

    /// The comment in the managed settings by which a copy knows its origin's secret.
    static func secretLine(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) -> String {
        let rotated = configuration.security?.secret.map { mark(ofSecret: $0.current) }
        return (rotated ?? instance.secretMark).map { "\(secretHeading)\($0).\n" } ?? ""
    }
}
