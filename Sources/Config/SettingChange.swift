/// A setting whose value differs between what runs and what was read anew.
public struct SettingChange: Hashable, Sendable, CustomStringConvertible {
    public let key: String
    public let old: String
    public let new: String
    public let origin: Origin
    public let change: Setting.Change

    public var description: String {
        let values = "\(key): '\(old)' → '\(new)' (\(origin))"
        switch change {
        case .reload: return values + ", applied"
        case .restart: return values + ", pending: needs a restart of matriarchd"
        case .nodeRestart:
            // The Ansible role looks for "needs a restart of the node".
            return values + ", pending: needs a restart of the node's agent and Postgres "
                + "(systemctl restart matriarchd)"
        case .joining: return values + ", ignored: cannot be changed after the node has joined"
        case .shared: return values + ", ignored: change it with `matriarch config set KEY=VALUE`"
        case .creation: return values + ", ignored: this setting applies only when the cluster is created"
        }
    }

    /// What puts the new value into force.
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

    /// Every setting that differs in `new`, in the order of the manual.
    public func changes(to new: Configuration) -> [SettingChange] {
        Setting.all.compactMap { setting in
            let (old, now) = (setting.text(in: self), setting.text(in: new))
            // Unless the programs are named, they follow the data's version.
            let isDerived =
                setting.key == "postgres_bin_directory" && namedBinDirectory == new.namedBinDirectory
            guard old != now, !isDerived else { return nil }
            // Without a port the proxy's unit has ended, and only a start of the node starts it.
            let switchesProxy = hasProxy != new.hasProxy && Self.proxyPorts.contains(setting.key)
            return SettingChange(
                key: setting.key, old: old, new: now, origin: new.origin(of: setting.key),
                change: switchesProxy ? .nodeRestart : setting.change)
        }
    }

    /// What runs after a reload: this configuration with those values of `new` that need no restart.
    public func reloaded(with new: Configuration) -> Configuration {
        taking(Setting.all.filter { $0.change == .reload }, from: new)
    }

    /// What an agent runs with beside a Postgres that was started with `running`.
    public func beside(_ running: Configuration) -> Configuration {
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
