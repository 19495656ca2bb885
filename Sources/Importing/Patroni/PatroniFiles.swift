internal import Config

/// Loads Patroni's two configurations: the local configuration of one member (patroni.yml), and the
/// cluster-wide dynamic configuration.
struct PatroniFiles {
    private(set) var local: [String: YAML] = [:]
    private(set) var dynamic: [String: YAML] = [:]
    /// The prefix with which the import's remarks print a key of the dynamic configuration. The prefix is
    /// `bootstrap.dcs.` if that section was used as the dynamic configuration.
    private(set) var dynamicPrefix = "dynamic."
    private(set) var sources: [String] = []
    private(set) var warnings: [String] = []
    private let files: ConfigurationFileAccess

    private static let localKeys = ["scope", "name", "restapi", "bootstrap", "tags", "etcd", "etcd3"]
    private static let dynamicKeys = ["ttl", "loop_wait", "retry_timeout", "postgresql", "synchronous_mode"]

    /// Loads the local and the dynamic configuration.
    ///
    /// - Parameters:
    ///   - path: Patroni's configuration file or directory, or a file with the output of `patronictl
    ///     show-config`.
    ///   - given: The path of a file with the output of `patronictl show-config`, for use when `path` is a
    ///     local configuration. If it is nil, the dynamic configuration is looked up in the data directory.
    init(_ path: String, dynamic given: String?, _ files: ConfigurationFileAccess) throws(ImportError) {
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

    /// Loads the copy of the dynamic configuration that Patroni keeps in the data directory `data`. If that
    /// fails, the function uses the `bootstrap.dcs` section instead and adds a warning.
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

/// The keys of a Patroni configuration that the import has not processed yet.
struct UnprocessedPatroniKeys {
    private(set) var rest: [String: YAML]

    /// Removes and returns the value at a dotted path such as `postgresql.listen`. Returns nil if the value
    /// is missing or is a YAML null.
    mutating func take(_ path: String) -> YAML? {
        let parts = path.split(separator: ".", maxSplits: 1).map(String.init)
        guard parts.count > 1 else {
            return rest.removeValue(forKey: path).flatMap { $0 == .null ? nil : $0 }
        }
        guard let entries = rest[parts[0]]?.entries else { return nil }
        var inner = UnprocessedPatroniKeys(rest: entries)
        let value = inner.take(parts[1])
        rest[parts[0]] = inner.rest.isEmpty ? nil : .mapping(inner.rest)
        return value
    }

    /// Returns the dotted paths of the remaining keys. The function descends only into Patroni's known
    /// sections, such as `postgresql`. An unknown key is listed without the keys that are nested in it.
    func paths(below prefix: String = "") -> [String] {
        let sections = ["postgresql", "restapi", "bootstrap", "authentication"]
        return rest.sorted { $0.key < $1.key }.flatMap { key, value -> [String] in
            guard sections.contains(key) else { return [prefix + UnconvertedKeyGroup.shown(key)] }
            if value == .null { return [] }
            return value.entries.map { UnprocessedPatroniKeys(rest: $0).paths(below: "\(prefix)\(key).") }
                ?? [
                    prefix + key
                ]
        }
    }
}
