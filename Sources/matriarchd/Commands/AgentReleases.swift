import Config
import Supervision

extension StatusReport.Line {
    /// Whether the member is known to run an agent of an earlier release than one such as `0.4`.
    func predates(_ release: String) -> Bool {
        let numbers = { (version: String) in version.split(separator: ".").compactMap { Int($0) } }
        return agentVersion.map { numbers($0).lexicographicallyPrecedes(numbers(release)) } ?? false
    }
}

extension StatusReport {
    /// The refusal of a feature while a member runs an earlier release than the one that brought it.
    func refusal(of feature: String, before release: String) -> String? {
        guard let old = members.first(where: { $0.predates(release) }) else { return nil }
        return "\(old.name) has matriarchd \(old.agentVersion ?? ""), which knows no \(feature): "
            + "first bring all members to \(Release.version)"
    }
}
