import Config
import Supervision

/// Checks that all members run a Matriarch release that supports a feature.
extension StatusReport {
    /// Returns an error message if some member runs an older Matriarch version than `release`, which
    /// introduced `feature`. Returns nil otherwise.
    func refusal(of feature: String, before release: String) -> String? {
        let numbers = { (version: String) in version.split(separator: ".").compactMap { Int($0) } }
        let old = members.first {
            numbers($0.agentVersion ?? release).lexicographicallyPrecedes(numbers(release))
        }
        guard let old else { return nil }
        return "\(old.name) has matriarchd \(old.agentVersion ?? ""), which does not support \(feature): "
            + "first upgrade all members to \(MatriarchVersion.version)"
    }
}
