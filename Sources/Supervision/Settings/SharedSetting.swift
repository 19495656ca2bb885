public import Config
import Consensus

/// A Matriarch setting that has one value for the whole cluster. The value is stored in the cluster document,
/// which is the state that Raft replicates to all members.
///
/// `definition` says everything about how a setting's value travels. Its syntax and its help text come from
/// its entry in `Setting.all`, as for any other setting.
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

    public var definition: SharedSettingDefinition {
        switch self {
        case .leaseDuration:
            SharedSettingDefinition(
                field: \.leaseMilliseconds, value: { $0.leaseDuration.milliseconds },
                store: { lease, document, _ in
                    document.wantedLeaseMilliseconds = lease == document.leaseMilliseconds ? nil : lease
                },
                inForce: { $1.leaseDuration = $0.lease },
                pending: { document, configuration in
                    guard let lease = document.wantedLeaseMilliseconds else { return }
                    configuration.leaseDuration = .milliseconds(lease)
                },
                text: { "\($0.wantedLeaseMilliseconds ?? $0.leaseMilliseconds) ms" })
        case .leaseExpiry:
            SharedSettingDefinition(
                field: \.suspendsPrimary, value: { $0.leaseExpiry == .suspend },
                store: { suspends, document, _ in document.suspendsPrimary = suspends },
                inForce: { $1.leaseExpiry = $0.suspendsPrimary ? .suspend : .stop }, pending: nil,
                text: { $0.suspendsPrimary ? "suspend" : "stop" })
        case .synchronousMode:
            SharedSettingDefinition(
                field: \.mode, value: { SyncQuorum.Mode($0.synchronousMode) },
                store: { mode, document, leader in document = document.changing(mode, by: leader.member.id) },
                inForce: { $1.synchronousMode = SynchronousMode($0.durability.mode) }, pending: nil,
                text: { $0.durability.mode.rawValue })
        case .maximumLagOnFailover:
            SharedSettingDefinition(
                field: \.maximumLagOnFailover, value: { $0.maximumLagOnFailover },
                store: { lag, document, _ in document.maximumLagOnFailover = lag },
                inForce: { $1.maximumLagOnFailover = $0.maximumLagOnFailover }, pending: nil,
                text: { "\($0.maximumLagOnFailover) bytes" })
        case .maximumReplayTime:
            SharedSettingDefinition(
                field: \.maximumReplayMilliseconds,
                value: { $0.maximumReplayTime?.milliseconds ?? 0 },
                store: { time, document, _ in
                    document.maximumReplayTime = time == 0 ? nil : .milliseconds(time)
                },
                inForce: { $1.maximumReplayTime = $0.maximumReplayTime }, pending: nil,
                text: { $0.maximumReplayTime.map { "\($0.milliseconds) ms" } ?? "off" })
        case .tls:
            SharedSettingDefinition(
                field: \.tls, value: { $0.tls == .on },
                store: { isOn, document, leader in
                    document.secure(freshKey: leader.freshKey) { $0.wantsTLS = isOn }
                },
                inForce: { $1.tls = $0.security?.isTLSInForce == true ? .on : .off },
                pending: { $1.tls = $0.security?.wantsTLS == true ? .on : .off },
                text: { $0.security?.wantsTLS == true ? "on" : "off" })
        case .tlsNames:
            SharedSettingDefinition(
                field: \.tlsNames, value: { $0.tlsNames },
                store: { names, document, leader in
                    document.secure(freshKey: leader.freshKey) { $0.tlsNames = names }
                },
                inForce: { $1.tlsNames = $0.security?.tlsNames ?? [] }, pending: nil,
                text: { "'\($0.security?.tlsNames.joined(separator: ", ") ?? "")'" })
        case .tuning:
            SharedSettingDefinition(
                field: \.tuning, value: { $0.tuning == .auto },
                store: { isTuned, document, _ in document.isTuned = isTuned },
                inForce: { $1.tuning = $0.isTuned ? .auto : .off }, pending: nil,
                text: { $0.isTuned ? "auto" : "off" })
        case .diskReadOnlyAt:
            SharedSettingDefinition(
                field: \.diskReadOnlyAt, value: { $0.diskReadOnlyAt ?? 0 },
                store: { limit, document, _ in document.diskReadOnlyAt = limit == 0 ? nil : limit },
                inForce: { $1.diskReadOnlyAt = $0.diskReadOnlyAt }, pending: nil,
                text: { $0.diskReadOnlyAt.map { "\($0)%" } ?? "off" })
        case .proxySessions:
            SharedSettingDefinition(
                field: \.keepsSessions, value: { $0.proxySessions == .keep },
                store: { keeps, document, _ in document.keepsSessions = keeps },
                inForce: { $1.proxySessions = $0.keepsSessions ? .keep : .close }, pending: nil,
                text: { $0.keepsSessions ? "keep" : "close" })
        case .proxyTLS:
            SharedSettingDefinition(
                field: \.terminatesTLS, value: { $0.proxyTLS == .terminate },
                store: { terminates, document, _ in document.terminatesTLS = terminates },
                inForce: { $1.proxyTLS = $0.terminatesTLS ? .terminate : .passthrough }, pending: nil,
                text: { $0.terminatesTLS ? "terminate" : "passthrough" })
        }
    }
}

/// Describes how the value of one cluster-wide setting passes from an operator's configuration into a request
/// (`SettingsChange`), from there into the cluster document, and back into a configuration.
///
/// No parameter has a default, so a new setting can't leave a step out.
public struct SharedSettingDefinition {
    public typealias Reader = (ClusterDocument, inout Configuration) -> Void

    /// Returns whether the request has a value for this setting.
    public let isChanged: (SettingsChange) -> Bool
    /// Puts the configuration's value into a request: one of `matriarch config`, or a new cluster's first.
    public let request: (Configuration, inout SettingsChange) -> Void
    /// Stores the request's value in the document, if it has one. The last argument is the leader's settings.
    let apply: (SettingsChange, inout ClusterDocument, NodeSettings) -> Void
    /// Replaces the configuration's value by the one that is in force in the cluster.
    let inForce: Reader
    /// Replaces the configuration's value by one that the cluster has accepted but not yet put into force. It
    /// is nil for a setting whose new value is in force as soon as it is committed.
    let pending: Reader?
    /// Returns the value for the text of an event. During a change, that is the requested value.
    let text: (ClusterDocument) -> String

    /// - Parameters:
    ///   - field: the field of a request that carries the value.
    ///   - value: converts the configuration's value to that field's type.
    ///   - store: writes the value into the cluster document.
    init<Value>(
        field: WritableKeyPath<SettingsChange, Value?>,
        value: @escaping (Configuration) -> Value,
        store: @escaping (Value, inout ClusterDocument, NodeSettings) -> Void, inForce: @escaping Reader,
        pending: Reader?, text: @escaping (ClusterDocument) -> String
    ) {
        self.inForce = inForce
        self.pending = pending
        self.text = text
        isChanged = { $0[keyPath: field] != nil }
        request = { $1[keyPath: field] = value($0) }
        apply = { change, document, leader in
            if let new = change[keyPath: field] { store(new, &document, leader) }
        }
    }
}

extension Configuration {
    /// Returns this configuration with the cluster's value for each shared setting.
    public func withSharedSettings(of document: ClusterDocument) -> Configuration {
        var result = self
        for setting in SharedSetting.allCases { setting.definition.inForce(document, &result) }
        return result
    }

    /// Returns this configuration with the cluster's values, including those that the cluster has accepted
    /// but not yet put into force.
    public func withWantedSettings(of document: ClusterDocument) -> Configuration {
        var result = withSharedSettings(of: document)
        for setting in SharedSetting.allCases { setting.definition.pending?(document, &result) }
        return result
    }
}

extension SyncQuorum.Mode {
    init(_ mode: SynchronousMode) {
        self =
            switch mode {
            case .auto: .automatic
            case .off: .off
            case .quorum: .quorum
            case .quorumStrict: .quorumStrict
            }
    }
}

extension SynchronousMode {
    public init(_ mode: SyncQuorum.Mode) {
        self =
            switch mode {
            case .automatic: .auto
            case .off: .off
            case .quorum: .quorum
            case .quorumStrict: .quorumStrict
            }
    }
}
