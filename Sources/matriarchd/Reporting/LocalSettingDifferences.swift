import Config
import Consensus
import Control
import Platform
import Supervision

/// Finds cluster-wide settings whose value in this node's configuration differs from the cluster's value. The
/// operator is told, because the local value is used only at bootstrap and is ignored afterwards.
struct LocalSettingDifferences {
    struct Difference: Equatable {
        let level: EventRecord.Level
        let text: String
    }

    private let configuration: Configuration
    /// The credentials from this node's configuration, as read at the agent's start. A password that is not
    /// configured has a random value here.
    private let local: Credentials
    private var lastCompared: ClusterValues?
    private var told: [Difference] = []
    /// Whether the replication password has been rotated. The configured password is then expected to differ
    /// from the cluster's, so the difference is not reported.
    private var isReplicationRotated: Bool

    /// The values from the cluster's committed state that are compared with the local configuration.
    private struct ClusterValues: Hashable {
        var primaryRegion: String
        /// The region that the cluster has on record for this node while it is the primary. It is nil
        /// otherwise, because the recorded region of a standby follows the standby's configuration.
        var region: String?
        /// This node's configuration, with the cluster-wide settings replaced by the cluster's values.
        var shared: Configuration
        var credentials: Credentials
    }

    init(_ configuration: Configuration, _ local: Credentials, isReplicationRotated: Bool = false) {
        self.isReplicationRotated = isReplicationRotated
        self.configuration = configuration
        self.local = local
    }

    /// Returns a message for each difference that is new since the last call.
    mutating func news(_ document: ClusterDocument) -> [Difference] {
        let me = document.member(MemberID(configuration.nodeName))
        let now = ClusterValues(
            primaryRegion: document.primaryRegion,
            region: document.primary?.member == me?.id ? me?.region : nil,
            shared: configuration.withWantedSettings(of: document),
            credentials: document.credentials)
        guard now != lastCompared else { return [] }
        let before = lastCompared?.credentials ?? now.credentials
        if before.replicationPassword != now.credentials.replicationPassword
            || document.security?.formerReplicationPasswords.isEmpty == false
        {
            isReplicationRotated = true
        }
        lastCompared = now
        var cluster = now.shared
        // If the only member is configured for another region, the primary region moves with that member. So
        // the regions are not compared in that case.
        if document.members.count > 1 || me?.region == configuration.region {
            cluster.primaryRegion = now.primaryRegion
            if let region = now.region { cluster.region = region }
        }
        // The mode `auto` changes to `quorum` automatically, so that pair of values is not reported as a
        // difference.
        if configuration.synchronousMode == .auto, cluster.synchronousMode == .quorum {
            cluster.synchronousMode = .auto
        }
        cluster.operatorRole = now.credentials.operatorRole
        cluster.adminRole = now.credentials.adminRole
        cluster.replicationRole = now.credentials.replicationRole
        // Only settings that the operator has set explicitly are reported. The exception is `region`, which
        // is reported even if it has its default value.
        let changes = configuration.changes(to: cluster).filter {
            configuration.isSet($0.key) || $0.key == "region"
        }
        let values = changes.map { change in
            let place = "\(configuration.origin(of: change.key))"
            // A setting that `matriarch config set` can change is expected to differ after such a change, so
            // it gets a notice instead of a warning.
            return Difference(
                level: SharedSetting(rawValue: change.key) == nil ? .warning : .notice,
                text: "\(change.key) = '\(change.old)' (\(place)) is ignored: the cluster has "
                    + "'\(change.new)'\(Self.way(to: change.old, of: change.key))")
        }
        let isOperatorRotated = document.security?.operatorPasswordRevision ?? 0 > 0
        let all =
            values
            + passwords(now.credentials, isOperatorRotated: isOperatorRotated).map {
                Difference(level: .warning, text: $0)
            }
        defer { told = all }
        return all.filter { !told.contains($0) }
    }

    private static func way(to wanted: String, of key: String) -> String {
        if SharedSetting(rawValue: key) != nil {
            return
                ". This node's value is used only at bootstrap, and may be removed; "
                + "`matriarch config set` changes the cluster-wide value"
        }
        let advice = [
            "primary_region":
                ". Change this node's setting to the cluster's value, or move the primary to \(wanted) "
                + "with `matriarch region move \(wanted)`",
            "region": " as this node's region for as long as this node is primary. To change the region, "
                + "switch over first (`matriarch switchover`)",
        ]
        return advice[key] ?? ""
    }

    private func passwords(_ cluster: Credentials, isOperatorRotated: Bool) -> [String] {
        let pairs = [
            (
                "operator_password_file",
                isGiven(configuration.operatorPassword, configuration.operatorPasswordFile),
                isOperatorRotated || local.operatorPassword == cluster.operatorPassword
            ),
            (
                "replication_password_file",
                isGiven(configuration.replicationPassword, configuration.replicationPasswordFile),
                isReplicationRotated || local.replicationPassword == cluster.replicationPassword
            ),
        ]
        return pairs.filter { $0.1 && !$0.2 }.map { key, _, _ -> String in
            let role = key == "operator_password_file" ? "operator" : "replication"
            return "\(key): the password configured on this node is ignored, because the cluster uses a "
                + "different password for the \(role) role. Give this node the cluster's password"
        }
    }

    private func isGiven(_ secret: Secret?, _ file: String?) -> Bool {
        secret != nil || file.map { Files.exists($0) } ?? false
    }
}
