internal import Config

/// Patroni's two configurations: the local one of a member, and the dynamic one of the cluster.
struct PatroniFiles {
    private(set) var local: [String: YAML] = [:]
    private(set) var dynamic: [String: YAML] = [:]
    /// What stands before the keys of the dynamic configuration in remarks.
    private(set) var dynamicPrefix = "dynamic."
    private(set) var sources: [String] = []
    private(set) var warnings: [String] = []
    private let files: ConfigurationFiles

    private static let localKeys = ["scope", "name", "restapi", "bootstrap", "tags", "etcd", "etcd3"]
    private static let dynamicKeys = ["ttl", "loop_wait", "retry_timeout", "postgresql", "synchronous_mode"]

    /// - Parameters:
    ///   - path: a file or a directory, as Patroni takes it, or the output of `patronictl show-config`.
    ///   - given: that output, beside a local configuration.
    init(_ path: String, dynamic given: String?, _ files: ConfigurationFiles) throws(ImportError) {
        self.files = files
        let first = try load(path)
        let own = first["postgresql"]?.entries ?? [:]
        if Self.localKeys.contains(where: { first[$0] != nil }) || own["data_dir"] != nil {
            local = first
        } else if given == nil, Self.isDynamic(first) {
            dynamic = first
            warnings.append(
                "This file contains only Patroni's dynamic configuration. To import names and paths "
                    + "too, run: matriarch import patroni patroni.yml --dynamic \(path)")
            return
        } else {
            throw ImportError(
                path, "this is not a Patroni configuration file: it has no scope, name or data_dir")
        }
        guard let given else {
            findDynamic(in: own["data_dir"]?.text)
            return
        }
        dynamic = try load(given)
        guard Self.isDynamic(dynamic) else {
            throw ImportError(given, "this file is not the output of patronictl show-config")
        }
    }

    private static func isDynamic(_ entries: [String: YAML]) -> Bool {
        !localKeys.contains { entries[$0] != nil }
            && (dynamicKeys + ["maximum_lag_on_failover"]).contains { entries[$0] != nil }
    }

    /// Patroni keeps a copy of the dynamic configuration in the data directory.
    private mutating func findDynamic(in data: String?) {
        var reason = "postgresql.data_dir is not an absolute path"
        if let data, data.hasPrefix("/") {
            do { return dynamic = try load(file: data + "/patroni.dynamic.json") } catch {
                reason = "\(error)"
            }
        }
        var bootstrap = local["bootstrap"]?.entries
        dynamic = bootstrap?.removeValue(forKey: "dcs")?.entries ?? [:]
        local["bootstrap"] = bootstrap.map(YAML.mapping)
        dynamicPrefix = "bootstrap.dcs."
        warnings.append(
            "Patroni's live settings were NOT read (\(reason)). The import used bootstrap.dcs and "
                + "Patroni's defaults instead. If synchronous_mode was turned on after the bootstrap, "
                + "the generated file does not have that change. Run the import as root or postgres on "
                + "the member, or pass the output of patronictl show-config with --dynamic.")
    }

    private mutating func load(_ path: String) throws(ImportError) -> [String: YAML] {
        guard case .success(let names) = files.names(path) else { return try load(file: path) }
        var merged = YAML.mapping([:])
        for name in names.sorted() where name.hasSuffix(".yml") || name.hasSuffix(".yaml") {
            merged = merged.patched(with: .mapping(try load(file: "\(path)/\(name)")))
        }
        return merged.entries ?? [:]
    }

    private mutating func load(file path: String) throws(ImportError) -> [String: YAML] {
        let reader = YAMLReader(try files.text(path), path: path)
        let document = try reader.document()
        guard let entries = document.entries else {
            let found = document == .null ? "it is empty" : "it must consist of `key: value` lines"
            throw ImportError(path, "this is not a Patroni configuration file: \(found)")
        }
        sources.append(path)
        warnings += reader.repeatedKeys.prefix(20).map {
            "\(path):\($0) repeats a key. As in Patroni, the later value replaces the earlier one "
                + "completely."
        }
        return entries
    }
}

/// The keys of a configuration that have not been dealt with yet.
struct PatroniKeys {
    private(set) var rest: [String: YAML]

    /// Removes the value at a path such as `postgresql.listen`. A null counts as absent.
    mutating func take(_ path: String) -> YAML? {
        let parts = path.split(separator: ".", maxSplits: 1).map(String.init)
        guard parts.count > 1 else {
            return rest.removeValue(forKey: path).flatMap { $0 == .null ? nil : $0 }
        }
        guard let entries = rest[parts[0]]?.entries else { return nil }
        var inner = PatroniKeys(rest: entries)
        let value = inner.take(parts[1])
        rest[parts[0]] = inner.rest.isEmpty ? nil : .mapping(inner.rest)
        return value
    }

    /// The paths of what is left. Below the sections that Patroni has, only the topmost unknown key is named.
    func paths(below prefix: String = "") -> [String] {
        let sections = ["postgresql", "restapi", "bootstrap", "authentication"]
        return rest.sorted { $0.key < $1.key }.flatMap { key, value -> [String] in
            guard sections.contains(key) else { return [prefix + KeyMapping.shown(key)] }
            if value == .null { return [] }
            return value.entries.map { PatroniKeys(rest: $0).paths(below: "\(prefix)\(key).") } ?? [
                prefix + key
            ]
        }
    }
}
