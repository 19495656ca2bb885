import Config
import Supervision

extension StatusReport {
    /// The refusal of a feature while a member runs an earlier release than the one that brought it.
    func refusal(of feature: String, before release: String) -> String? {
        let numbers = { (version: String) in version.split(separator: ".").compactMap { Int($0) } }
        let old = members.first {
            numbers($0.agentVersion ?? release).lexicographicallyPrecedes(numbers(release))
        }
        guard let old else { return nil }
        return "\(old.name) has matriarchd \(old.agentVersion ?? ""), which does not support \(feature): "
            + "first upgrade all members to \(Release.version)"
    }
}
