import Config
import Consensus
import Glibc
import Peers
import Platform
import Supervision

/// Reads and writes the files that hold the cluster secret (peers: Rotation of the secret). Every method may
/// block on a disk.
///
/// The agent may be unable to write `cluster_secret_file`, and in a container that file is recreated at each
/// start. So the state directory holds a copy of a rotated secret, and a second file that identifies the
/// secret which the copy supersedes.
struct SecretFiles: Sendable {
    let configured: String
    let copy: String
    private let note: String

    /// The size of a disk sector, in bytes. A write within one sector reaches the disk completely or not at
    /// all.
    private static let sectorBytes = 512

    init(_ configuration: Configuration) {
        configured = configuration.clusterSecretPath
        copy = configuration.stateDirectory + "/rotated.secret"
        note = configuration.stateDirectory + "/rotated.supersedes"
    }

    /// Returns the secret to use if `cluster_secret_file` holds `found`. That is `found` itself, unless a
    /// rotation has replaced it.
    func secret(inPlaceOf found: ClusterSecret, _ rotated: RotatedSecret?) throws -> ClusterSecret {
        let own = isSuperseded(found) ? try ClusterSecret.load(copy) : found
        return rotated?.successor(of: own) ?? own
    }

    private func isSuperseded(_ secret: ClusterSecret) -> Bool {
        (try? Files.readText(note)) == secret.keyIdentity + "\n" && Files.exists(copy)
    }

    /// Stores the secret of a committed rotation in the state directory and, if possible, in
    /// `cluster_secret_file`.
    ///
    /// - Parameter first: the secret that `cluster_secret_file` held when the agent started.
    /// - Returns: the reason why `cluster_secret_file` was not updated; nil if that file holds the new
    ///   secret.
    /// - Throws: an error if the files in the state directory can't be written.
    func store(_ secret: ClusterSecret, retired: [String], first: ClusterSecret) throws -> String? {
        if (try? ClusterSecret.load(copy)) != secret { try Files.replaceDurably(copy, secret.fileContent) }
        if first != secret, !isSuperseded(first) {
            try Files.replaceDurably(note, Array((first.keyIdentity + "\n").utf8))
        }
        do {
            let found = try ClusterSecret.load(configured)
            if found == secret { return nil }
            guard found == first || retired.contains(found.keyIdentity) else {
                return "the file was changed to another secret, which the agent will use at its "
                    + "next start. Unless you intended that, copy \(copy) over the file before "
                    + "then"
            }
            try overwrite(with: secret)
            return nil
        } catch { return "\(error)" }
    }

    /// Overwrites `cluster_secret_file` in place. A rename is not possible, because the agent may have write
    /// permission on the file but not on its directory. The file's owner, mode and links are preserved.
    private func overwrite(with secret: ClusterSecret) throws {
        let length = try Files.readAll(configured, limit: Self.sectorBytes).count
        var content = secret.fileContent
        content += repeatElement(UInt8(ascii: "\n"), count: max(0, length - content.count))
        let file = try system("open", configured) { open(configured, O_WRONLY | O_CLOEXEC) }
        defer { close(file) }
        let written = try system("pwrite", configured) { pwrite(file, content, content.count, 0) }
        guard written == content.count else {
            throw SystemError(call: "pwrite", code: EIO, detail: configured)
        }
        try system("fsync", configured) { fsync(file) }
    }

    /// Returns the warnings of `matriarch doctor` about an incomplete rotation of the secret, as seen on the
    /// member named `node`.
    func findings(_ document: ClusterDocument?, node: String, members: [StatusReport.MemberStatus])
        -> [DiagnosticFinding]
    {
        guard let security = document?.security, let rotated = security.secret else { return [] }
        var findings: [DiagnosticFinding] = []
        if let found = try? ClusterSecret.load(configured), found.hexadecimal != rotated.current,
            rotated.retired.contains(found.keyIdentity) || isSuperseded(found)
        {
            findings.append(
                DiagnosticFinding(
                    .warning, "secret",
                    "\(configured) holds an old secret that a rotation has replaced. The current secret, "
                        + "which new members need, is in \(copy)",
                    remedy: "on that node, run: cp \(copy) \(configured)"))
        }
        // Each reachable member that has not switched to the new secret reports that itself. The primary
        // reports the unreachable ones.
        let isPrimary = document?.primaryMember?.name == node
        for member in members where security.behind.contains(MemberID(member.name)) {
            let text =
                "the old cluster secret is still accepted from any node that connects as \(member.name)"
            if member.name == node {
                let cause =
                    member.notReady.first?.reason ?? member.reason
                    ?? "that member has not started to use the new secret yet"
                let remedy =
                    "fix the cause, and the member then catches up automatically; see matriarch "
                    + "explain \(node)"
                findings.append(DiagnosticFinding(.warning, "secret", "\(text): \(cause)", remedy: remedy))
            } else if isPrimary, !member.reachable {
                let remedy =
                    "bring \(member.name) back, or if it is permanently lost, run: matriarch member "
                    + "remove \(member.name)"
                findings.append(
                    DiagnosticFinding(.warning, "secret", text + ", which can't be reached", remedy: remedy))
            }
        }
        return findings
    }
}

extension RotatedSecret {
    /// Returns the cluster's current secret if `own` is that secret, or a secret that a rotation has retired.
    /// Otherwise returns nil: an operator must have put `own` on this node, so `own` takes precedence.
    func successor(of own: ClusterSecret) -> ClusterSecret? {
        own.hexadecimal == current || retired.contains(own.keyIdentity)
            ? ClusterSecret(hexadecimal: current) : nil
    }
}
