/// A setting whose value in the newly read configuration differs from the value that the agent is running
/// with.
public struct SettingChange: Hashable, Sendable, CustomStringConvertible {
    public let key: String
    public let old: String
    public let new: String
    public let origin: SettingOrigin
    public let change: Setting.ChangeRequirement

    public var description: String {
        let values = "\(key): '\(old)' → '\(new)' (\(origin))"
        switch change {
        case .reload: return values + ", applied"
        case .restart: return values + ", pending: needs a restart of matriarchd"
        case .nodeRestart:
            // The Ansible role searches the output for "needs a restart of the node", so that wording must
            // not change.
            return values + ", pending: needs a restart of the node's agent and Postgres "
                + "(systemctl restart matriarchd)"
        case .joining: return values + ", ignored: cannot be changed after the node has joined"
        case .shared: return values + ", ignored: change it with `matriarch config set KEY=VALUE`"
        case .creation: return values + ", ignored: this setting applies only when the cluster is created"
        }
    }

    /// The command or advice that tells the operator how to apply the new value.
    public var remedy: String {
        switch change {
        case .reload: "on that node, run: systemctl reload matriarchd"
        case .restart: "on that node, run: systemctl kill --kill-whom=main -s SIGUSR2 matriarchd"
        case .nodeRestart: "on that node, run: systemctl restart matriarchd"
        case .shared: "matriarch config set \(key)=…"
        case .creation where key == "primary_region": "matriarch region move \(new)"
        case .creation where key.hasSuffix("_password_file"): "matriarch password rotate"
        case .creation, .joining:
            "this setting cannot be changed, so the new value is ignored: put the previous value back"
        }
    }
}

extension Configuration {
    private static let proxyPorts = ["proxy_port", "proxy_readonly_port"]

    public var hasProxy: Bool { proxyPort != 0 || proxyReadonlyPort != 0 }

    /// Returns every setting whose value differs between this configuration and `new`, in the order of the
    /// manual.
    public func changes(to new: Configuration) -> [SettingChange] {
        Setting.all.compactMap { setting in
            let (old, now) = (setting.text(in: self), setting.text(in: new))
            // If `postgres_bin_directory` is not set, its value follows the data directory's major version.
            // Such a change is not reported, because the operator did not make it.
            let isDerived =
                setting.key == "postgres_bin_directory" && namedBinDirectory == new.namedBinDirectory
            guard old != now, !isDerived else { return nil }
            // Turning the proxy on or off needs a restart of the whole node. The proxy's systemd unit exits
            // if it has no port, and only a start of the node starts it again.
            let switchesProxy = hasProxy != new.hasProxy && Self.proxyPorts.contains(setting.key)
            return SettingChange(
                key: setting.key, old: old, new: now, origin: new.origin(of: setting.key),
                change: switchesProxy ? .nodeRestart : setting.change)
        }
    }

    /// Returns the configuration that applies after a reload. It takes the reloadable settings from `new`,
    /// and keeps the current values of all others.
    public func reloaded(with new: Configuration) -> Configuration {
        taking(Setting.all.filter { $0.change == .reload }, from: new)
    }

    /// Returns the configuration for an agent that starts while Postgres is still running with the
    /// configuration `running`. Settings that need a restart of Postgres keep their values from `running`.
    public func keepingNodeRestartSettings(_ running: Configuration) -> Configuration {
        let kept = running.changes(to: self).filter { $0.change == .nodeRestart }
        return taking(kept.compactMap { Setting.named($0.key) }, from: running)
    }

    private func taking(_ settings: [Setting], from new: Configuration) -> Configuration {
        var result = self
        for setting in settings {
            setting.copy(new, &result)
            result.note(new.isSet(setting.key) ? new.origin(of: setting.key) : nil, of: setting.key)
        }
        return result
    }
}
