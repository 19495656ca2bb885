import Control
import Peers
import Platform
import Supervision

/// Implements `matriarch secret rotate` and `matriarch password rotate`, which replace the cluster secret or
/// a role's password on all members.
struct RotateCommand: Subcommand {
    let conversation: AgentClient

    /// How long the command waits for the standbys to replay the change of the replication password, after
    /// the change has taken effect on the primary. The wait is limited because a delayed standby, or a
    /// standby that is being cloned, can take arbitrarily long.
    private static let replayTime = Duration.seconds(5)

    func run() -> ExitCode {
        do {
            let story = invocation.entry.id == .secretRotate ? try rotateSecret() : try rotatePassword()
            return succeed(story, lines: story.lines)
        } catch {
            if let reason = error.reason { warn("\(reason)") }
            return error.code
        }
    }

    private func rotateSecret() throws(CredentialRotation.Failure) -> RotationCommandOutput {
        let rotation = CredentialRotation(conversation: conversation, subject: [:])
        let before = try rotation.progress()
        if invocation.has(.dryRun) {
            let status = try rotation.status()
            let lostProxies = status.members.filter { $0.role == .proxy && !$0.reachable }.map(\.name)
            let missing = (status.security?.withFormerSecret ?? []).filter { !lostProxies.contains($0) }
            if !missing.isEmpty {
                let names = SecurityStatus.laggards(missing, away: status.away)
                throw CredentialRotation.Failure(
                    .tryAgain,
                    "the previous rotation is not finished: the new keys have not yet reached \(names)"
                )
            }
            return .planOfSecret(before, status)
        }
        let new = [Flag.key: SecureRandom.key(), .secret: ClusterSecret.random().hexadecimal]
        let (status, progress) = try rotation.carryOut(new) { status, security in
            let waiting = status.reachable(among: security.withFormerSecret)
            return waiting.isEmpty
                ? nil : "the new keys are not yet in use on \(waiting.joined(separator: ", "))"
        }
        return .secret(progress, status)
    }

    private func rotatePassword() throws(CredentialRotation.Failure) -> RotationCommandOutput {
        let word = invocation[.role] ?? ""
        guard let role = RotatedRole(rawValue: word) else {
            throw CredentialRotation.Failure(.usage, RotatedRole.refusal(to: word))
        }
        let rotation = CredentialRotation(conversation: conversation, subject: [.role: word])
        let before = try rotation.progress()
        let password = try givenPassword() ?? SecureRandom.password()
        if invocation.has(.dryRun) { return .planOfPassword(role, before, try rotation.status()) }
        var replayEnd: Deadline?
        let (status, progress) = try rotation.carryOut([.password: password]) { status, security in
            guard let primary = status.primary, status.writable else { return "no primary accepts writes" }
            let waiting = security.pending.filter { $0 == primary || !status.away.contains($0) }
            guard waiting.isEmpty else {
                return "the new password is not yet in use on \(waiting.joined(separator: ", "))"
            }
            guard role == .replication, security.isPasswordSpreading, status.away.isEmpty else { return nil }
            let end = replayEnd ?? Deadline.after(Self.replayTime)
            replayEnd = end
            return end.isPast ? nil : "a standby has not yet replayed the password change"
        }
        return .password(role, progress, status)
    }

    private func givenPassword() throws(CredentialRotation.Failure) -> String? {
        do { return try invocation[.passwordFile].map(PasswordFile.read) } catch {
            throw CredentialRotation.Failure(.usage, "\(error)")
        }
    }
}
