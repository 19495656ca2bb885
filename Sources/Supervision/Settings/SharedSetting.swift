import Consensus

/// A Matriarch setting that has one value for the whole cluster. The value is stored in the cluster document,
/// which is the state that Raft replicates to all members.
///
/// Every `switch` over this enum is exhaustive, so when you add a case, the compiler reports each place that
/// must handle it.
public enum SharedSetting: String, CaseIterable, Sendable {
    case leaseDuration = "lease_duration"
    case leaseExpiry = "lease_expiry"
    case synchronousMode = "synchronous_mode"
    case maximumLagOnFailover = "maximum_lag_on_failover"
    case maximumReplayTime = "maximum_replay_time"
    case tls = "tls"
    case tlsNames = "tls_names"
    case tuning = "tuning"
    case diskReadOnlyAt = "disk_read_only_at"
    case proxySessions = "proxy_sessions"
    case proxyTLS = "proxy_tls"

    /// The setting's name in the configuration file and in the command `matriarch config`.
    public var key: String { rawValue }

    public func isChanged(by change: SettingsChange) -> Bool {
        switch self {
        case .leaseDuration: change.leaseMilliseconds != nil
        case .leaseExpiry: change.suspendsPrimary != nil
        case .synchronousMode: change.mode != nil
        case .maximumLagOnFailover: change.maximumLagOnFailover != nil
        case .maximumReplayTime: change.maximumReplayMilliseconds != nil
        case .tls: change.tls != nil
        case .tlsNames: change.tlsNames != nil
        case .tuning: change.tuning != nil
        case .diskReadOnlyAt: change.diskReadOnlyAt != nil
        case .proxySessions: change.keepsSessions != nil
        case .proxyTLS: change.terminatesTLS != nil
        }
    }

    func apply(_ change: SettingsChange, to document: inout ClusterDocument, by leader: NodeSettings) {
        switch self {
        case .leaseDuration:
            guard let lease = change.leaseMilliseconds else { return }
            document.wantedLeaseMilliseconds = lease == document.leaseMilliseconds ? nil : lease
        case .leaseExpiry: document.suspendsPrimary = change.suspendsPrimary ?? document.suspendsPrimary
        case .synchronousMode:
            if let mode = change.mode { document = document.changing(mode, by: leader.member.id) }
        case .maximumLagOnFailover:
            if let lag = change.maximumLagOnFailover { document.maximumLagOnFailover = lag }
        case .maximumReplayTime:
            guard let time = change.maximumReplayMilliseconds else { return }
            document.maximumReplayTime = time == 0 ? nil : .milliseconds(time)
        case .tls:
            guard let isOn = change.tls else { return }
            document.secure(freshKey: leader.freshKey) { ($0.wantsTLS, $0.isTLSByDefault) = (isOn, false) }
        case .tlsNames:
            document.secure(freshKey: leader.freshKey) { $0.tlsNames = change.tlsNames ?? $0.tlsNames }
        case .tuning: document.isTuned = change.tuning ?? document.isTuned
        case .diskReadOnlyAt:
            if let limit = change.diskReadOnlyAt { document.diskReadOnlyAt = limit == 0 ? nil : limit }
        case .proxySessions: document.keepsSessions = change.keepsSessions ?? document.keepsSessions
        case .proxyTLS: document.terminatesTLS = change.terminatesTLS ?? document.terminatesTLS
        }
    }

    /// Returns this setting's value in `document`, formatted for the text of an event. If the value is being
    /// changed, the result is the requested value.
    func text(in document: ClusterDocument) -> String {
        switch self {
        case .leaseDuration: "\(document.wantedLeaseMilliseconds ?? document.leaseMilliseconds) ms"
        case .leaseExpiry: document.suspendsPrimary ? "suspend" : "stop"
        case .synchronousMode: document.durability.mode.rawValue
        case .maximumLagOnFailover: "\(document.maximumLagOnFailover) bytes"
        case .maximumReplayTime: document.maximumReplayTime.map { "\($0.milliseconds) ms" } ?? "off"
        case .tls: document.security?.wantsTLS == true ? "on" : "off"
        case .tlsNames: "'\(document.security?.tlsNames.joined(separator: ", ") ?? "")'"
        case .tuning: document.isTuned ? "auto" : "off"
        case .diskReadOnlyAt: document.diskReadOnlyAt.map { "\($0)%" } ?? "off"
        case .proxySessions: document.keepsSessions ? "keep" : "close"
        case .proxyTLS: document.terminatesTLS ? "terminate" : "passthrough"
        }
    }
}
