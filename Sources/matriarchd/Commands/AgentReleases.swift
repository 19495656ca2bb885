import Config
import Supervision

/// Checks that all members run a Matriarch release that supports a feature.
extension StatusReport {
    /// Returns an error message if some member runs an older Matriarch version than `release`, which
    /// introduced `feature`. Returns nil otherwise.
    func refusal(of feature: String, before release: String) -> String? {
        let old = members.first { $0.isOlder(than: release) }
        guard let old else { return nil }
        return "\(old.name) has matriarchd \(old.agentVersion ?? ""), which does not support \(feature): "
            + "first upgrade all members to \(MatriarchVersion.version)"
    }
}

extension StatusReport.MemberStatus {
    /// Returns whether the member's agent is known to be of a release before `release`.
    func isOlder(than release: String) -> Bool {
        MatriarchVersion.precedes(agentVersion ?? release, release)
    }
}
