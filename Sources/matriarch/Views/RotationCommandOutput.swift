import Control
import Supervision

/// The output of `matriarch secret rotate` and `matriarch password rotate`. With `--json`, the output has the
/// keys of a `CommandAnswer`, plus `file`, `fingerprint` and `away`.
struct RotationCommandOutput: Encodable {
    private let verdict = CommandAnswer.Verdict.accepted
    private(set) var lines: [String]
    /// The path of the file on this node that contains the secret or the password. It is nil on a node that
    /// has no cluster secret.
    private let file: String?
    private let fingerprint: String?
    /// The names of the unreachable members, which receive the new secret or password when they return.
    private let away: [String]

    private init(_ lines: [String], _ progress: RotationProgress, away: [String]) {
        (self.lines, self.away) = (lines, away)
        (file, fingerprint) = (progress.file, progress.fingerprint)
    }

    static func planOfSecret(_ progress: RotationProgress, _ status: StatusReport) -> RotationCommandOutput {
        let secret = progress.fingerprint.map { "the cluster secret (fingerprint \($0)) and " } ?? ""
        let lines = ["Would replace \(secret)the agents' certificate authority on all members"]
        return RotationCommandOutput(lines + planEnd(status), progress, away: status.away)
    }

    static func planOfPassword(_ role: RotatedRole, _ progress: RotationProgress, _ status: StatusReport)
        -> RotationCommandOutput
    {
        let lines = ["Would replace the \(role.rawValue) password, and write it to \(progress.file ?? "")"]
        return RotationCommandOutput(lines + planEnd(status), progress, away: status.away)
    }

    private static func planEnd(_ status: StatusReport) -> [String] {
        status.away.map { "\($0) is unreachable, and would receive the change when it returns" } + [
            "Nothing was changed"
        ]
    }

    static func secret(_ progress: RotationProgress, _ status: StatusReport) -> RotationCommandOutput {
        var lines: [String]
        if let fingerprint = progress.fingerprint, let file = progress.file {
            lines = ["The cluster secret was rotated; the new fingerprint is \(fingerprint)"]
            lines.append("New members need a copy of \(file)")
        } else {
            lines = ["The agents' certificate authority was replaced"]
            lines.append(
                "No cluster secret was rotated, because this node uses only certificates. If another "
                    + "member has a secret file (see its cluster_secret_file), run this command on that "
                    + "member too"
            )
        }
        if let outdated = progress.outdatedFile {
            lines.append(
                "warning: \(outdated) could not be updated with the new secret: \(progress.failure ?? "")")
            lines.append(
                "The running agents do not need that file, because they keep their own copy of the new "
                    + "secret. Update that file before you copy it to a new member; `matriarch doctor` "
                    + "shows how"
            )
        }
        let away = status.security?.withFormerSecret ?? []
        lines += away.map {
            "\($0) is unreachable, and receives the change when it returns. Until then the old "
                + "\(progress.file == nil ? "certificate authority" : "secret") is still accepted "
                + "from anyone who connects as \($0); "
                + "`matriarch member remove \($0)` revokes that access"
        }
        if let tls = status.security?.tls, tls != .off {
            lines.append(
                "Clients should replace their sslrootcert file with the output of "
                    + "`matriarch certificate authority`; "
                    + "the old file stays valid after this rotation and the next 3 rotations")
        }
        return RotationCommandOutput(lines, progress, away: away)
    }

    static func password(_ role: RotatedRole, _ progress: RotationProgress, _ status: StatusReport)
        -> RotationCommandOutput
    {
        var lines = ["The \(role.rawValue) password was rotated; the new one is in \(progress.file ?? "")"]
        lines.append("Existing sessions stay connected")
        if let outdated = progress.outdatedFile {
            lines.append("\(outdated) was not updated: that file is used only when a cluster is created")
        }
        lines += status.away.map { "\($0) is unreachable, and receives the change when it returns" }
        if role == .replication, status.away.isEmpty, status.security?.isPasswordSpreading == true {
            lines.append(
                "A standby has not replayed the password change yet, and accepts the old password until it "
                    + "has"
            )
        }
        return RotationCommandOutput(lines, progress, away: status.away)
    }
}
