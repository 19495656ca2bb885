public import Config
internal import Consensus
public import Supervision

/// How each shared setting passes between a node's configuration and the cluster. Every switch here is
/// exhaustive, so the compiler lists what a new setting needs. Its syntax and its text come from its entry
/// in `Setting.all`.
extension SharedSetting {
    /// Puts the configuration's value into a change: that of `matriarch config`, or a new cluster's first.
    public func read(from configuration: Configuration, into change: inout SettingsChange) {
        switch self {
        case .leaseDuration: change.leaseMilliseconds = configuration.leaseDuration.milliseconds
        case .leaseExpiry: change.suspendsPrimary = configuration.leaseExpiry == .suspend
        case .synchronousMode: change.mode = configuration.synchronousMode.durability
        case .maximumLagOnFailover: change.maximumLagOnFailover = configuration.maximumLagOnFailover
        case .maximumReplayTime:
            change.maximumReplayMilliseconds = configuration.maximumReplayTime?.milliseconds ?? 0
        case .tls: change.tls = configuration.tls == .on
        case .tlsNames: change.tlsNames = configuration.tlsNames
        case .tuning: change.tuning = configuration.tuning == .auto
        case .proxySessions: change.keepsSessions = configuration.proxySessions == .keep
        case .proxyTLS: change.terminatesTLS = configuration.proxyTLS == .terminate
        case .diskReadOnlyAt: change.diskReadOnlyAt = configuration.diskReadOnlyAt ?? 0
        }
    }

    /// Replaces the configuration's value by the one that is in force in the cluster.
    func read(from document: ClusterDocument, into configuration: inout Configuration) {
        switch self {
        case .leaseDuration: configuration.leaseDuration = document.lease
        case .leaseExpiry: configuration.leaseExpiry = document.suspendsPrimary ? .suspend : .stop
        case .synchronousMode: configuration.synchronousMode = SynchronousMode(document.durability.mode)
        case .maximumLagOnFailover: configuration.maximumLagOnFailover = document.maximumLagOnFailover
        case .maximumReplayTime: configuration.maximumReplayTime = document.maximumReplayTime
        case .tls: configuration.tls = document.security?.isTLSInForce == true ? .on : .off
        case .tlsNames: configuration.tlsNames = document.security?.tlsNames ?? []
        case .tuning: configuration.tuning = document.isTuned ? .auto : .off
        case .proxySessions: configuration.proxySessions = document.keepsSessions ? .keep : .close
        case .proxyTLS: configuration.proxyTLS = document.terminatesTLS ? .terminate : .passthrough
        case .diskReadOnlyAt: configuration.diskReadOnlyAt = document.diskReadOnlyAt
        }
    }

    /// Replaces the configuration's value by one that the cluster has accepted and not yet put into force.
    func readPending(from document: ClusterDocument, into configuration: inout Configuration) {
        switch self {
        case .leaseDuration:
            guard let lease = document.wantedLeaseMilliseconds else { return }
            configuration.leaseDuration = .milliseconds(lease)
        case .tls: configuration.tls = document.security?.wantsTLS == true ? .on : .off
        case .synchronousMode, .maximumLagOnFailover, .maximumReplayTime, .tlsNames, .tuning, .diskReadOnlyAt,
            .proxySessions, .proxyTLS, .leaseExpiry:
            break
        }
    }
}

extension Configuration {
    /// This configuration with the cluster's value for each shared setting.
    public func withSharedSettings(of document: ClusterDocument) -> Configuration {
        var result = self
        for setting in SharedSetting.allCases { setting.read(from: document, into: &result) }
        return result
    }

    /// The same with the values that the cluster has accepted and not yet put into force.
    public func withWantedSettings(of document: ClusterDocument) -> Configuration {
        var result = withSharedSettings(of: document)
        for setting in SharedSetting.allCases { setting.readPending(from: document, into: &result) }
        return result
    }
}

extension SharedSettingLine {
    /// The lines of `matriarch config show` for the agents' shared settings, in the order of the manual.
    public static func agentSettings(in document: ClusterDocument) -> [SharedSettingLine] {
        let now = Configuration.standard.withSharedSettings(of: document)
        let later = now.withWantedSettings(of: document)
        return Setting.shared.map { setting in
            let (value, next) = (setting.text(in: now), setting.text(in: later))
            return SharedSettingLine(key: setting.key, value: value, becomes: value == next ? nil : next)
        }
    }
}

extension SynchronousMode {
    /// As the cluster's document has it.
    public var durability: Durability.Mode {
        switch self {
        case .auto: .automatic
        case .off: .off
        case .quorum: .quorum
        case .quorumStrict: .quorumStrict
        }
    }

    public init(_ mode: Durability.Mode) {
        self =
            switch mode {
            case .automatic: .auto
            case .off: .off
            case .quorum: .quorum
            case .quorumStrict: .quorumStrict
            }
    }
}
