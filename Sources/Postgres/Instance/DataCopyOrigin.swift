internal import Platform
internal import Supervision

/// Information about the cluster from which a copy of a data directory, such as a restored backup, was taken.
/// The information is read from the files in the copy.
public struct DataCopyOrigin: Sendable {
    public let systemIdentifier: UInt64
    /// The addresses of the original cluster's members, as far as they appear in the copy's generated
    /// pg_hba.conf.
    public let addresses: Set<String>
    /// Whether an operator has recovered the copy with their own settings and then shut it down cleanly.
    /// Operators do this to replace a cluster manually on the same machines.
    public let isRecoveredByHand: Bool
    /// The contents of the agent's settings file, matriarch.conf, in the copy. It is empty if the file cannot
    /// be read.
    private let managed: String

    private static let secretHeading = "# The checksum of the cluster secret is "

    package init(of copy: PostgresInstance) throws {
        let control = try ControlData.read(copy)
        systemIdentifier = control.systemIdentifier
        managed = (try? Files.readText(copy.data(ManagedSettings.fileName))) ?? ""
        isRecoveredByHand = control.state == .shutDown && !managed.hasPrefix(AccessFileGenerator.heading)
        let hba = (try? Files.readText(AccessFileGenerator.hbaFile(copy))) ?? ""
        let own = hba.split(separator: "\n").prefix { $0 != AccessFileGenerator.rulesHeading }
        addresses = Set(
            own.compactMap { line in
                if line.hasPrefix(AccessFileGenerator.nameHeading) {
                    return String(line.dropFirst(AccessFileGenerator.nameHeading.count))
                }
                let words = line.split(separator: " ")
                guard words.count > 4, words[1] == "all,replication", words[0].hasPrefix("host"),
                    words[4] != "reject"
                else { return nil }
                return String(words[3].prefix { $0 != "/" }.filter { $0 != "\"" })
            })
    }

    /// Whether the copy records a checksum of the original cluster's secret. A copy of data that release 0.2
    /// managed has no such checksum.
    public var knowsSecret: Bool { managed.contains(Self.secretHeading) }

    public func hasSecret(hexadecimal: String) -> Bool {
        managed.contains(Self.secretHeading + Self.mark(ofSecret: hexadecimal) + ".\n")
    }

    /// Returns a checksum that distinguishes one cluster secret from another. The checksum reveals at most 32
    /// of the secret's 256 bits.
    public static func mark(ofSecret hexadecimal: String) -> String {
        String(CRC32C.checksum(hexadecimal.utf8), radix: 16)
    }

    /// Returns the comment line for matriarch.conf that records the checksum of the cluster secret, so that a
    /// later copy of the data can be matched to its cluster. The result is empty if the secret is unknown.
    static func secretLine(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) -> String {
        let rotated = configuration.security?.secret.map { mark(ofSecret: $0.current) }
        return (rotated ?? instance.secretMark).map { "\(secretHeading)\($0).\n" } ?? ""
    }
}
