/// The inputs from which a node's configuration is read. In increasing order of precedence, they are the
/// defaults, the configuration file, environment variables and command-line flags.
public struct ConfigurationSources {
    public static let standardPath = "/etc/matriarch/matriarch.conf"

    public var machine: HostEnvironment
    public var files: ConfigurationFileAccess
    /// The path of the configuration file. If nil, `standardPath` is used, and it is no error if that file is
    /// missing.
    public var path: String?
    public var flags: [SettingFlag]
    /// The path of the data directory that `matriarch adopt` is taking over; nil otherwise. That directory's
    /// major version determines which Postgres programs are used.
    public var adopted: String?

    public init(
        machine: HostEnvironment, files: ConfigurationFileAccess, path: String? = nil,
        flags: [SettingFlag] = []
    ) {
        self.machine = machine
        self.files = files
        self.path = path
        self.flags = flags
    }
}

/// A setting given on the command line.
public struct SettingFlag: Hashable, Sendable {
    /// The flag as the user typed it, such as `--lease_duration`. It is used in error messages.
    public let name: String
    public let key: String
    public let value: String
}

/// The result of reading the configuration: either the valid configuration, or all errors that were found.
public enum ConfigurationOutcome: Sendable {
    case ok(Configuration, notices: [ConfigurationNotice])
    case refused([ConfigurationError])
}

extension Configuration {
    /// Reads the configuration from all sources, validates each value, and checks that the values do not
    /// contradict each other.
    public static func read(_ sources: ConfigurationSources) -> ConfigurationOutcome {
        var reader = ConfigurationReader(sources)
        reader.readAll()
        let check = ConfigurationCheck(reader.configuration)
        let errors = reader.errors + check.contradictions(leavingOut: reader.brokenKeys)
        if errors.isEmpty { return .ok(reader.configuration, notices: reader.notices) }
        return .refused(errors)
    }

    /// Reads the configuration and ignores all errors, using the default for any invalid setting. The
    /// `matriarch` command uses this to find a running agent even if the configuration file was broken after
    /// the agent started.
    public static func readLeniently(_ sources: ConfigurationSources) -> Configuration {
        var reader = ConfigurationReader(sources)
        reader.readAll()
        return reader.configuration
    }
}

/// Builds a `Configuration` by applying the defaults, the file, the environment and the flags in turn, and
/// collects all errors on the way.
struct ConfigurationReader {
    private(set) var configuration: Configuration
    private(set) var errors: [ConfigurationError] = []
    private(set) var notices: [ConfigurationNotice] = []
    /// The keys whose values are invalid. Contradictions that involve these keys are not reported, because
    /// they would only be follow-up errors.
    private(set) var brokenKeys: [String] = []
    private let sources: ConfigurationSources

    init(_ sources: ConfigurationSources) {
        self.sources = sources
        configuration = Configuration(machine: sources.machine)
    }

    mutating func readAll() {
        readDefaultVariables()
        readFile(sources.path ?? ConfigurationSources.standardPath, mayBeMissing: sources.path == nil)
        readEnvironment()
        for flag in sources.flags { handle(flag.key, flag.value, from: .flag(flag.name)) }
        resolveDefaults()
    }

    private func variable(_ name: String) -> String? {
        sources.machine.environment[name].flatMap { $0.isEmpty ? nil : $0 }
    }

    private mutating func readDefaultVariables() {
        for setting in Setting.all {
            for name in setting.defaultVariables {
                if let value = variable(name) { handle(setting.key, value, from: .environment(name)) }
            }
        }
        configuration.operatorPassword = variable("OPERATOR_PASSWORD").map(Secret.init)
        configuration.replicationPassword = variable("REPL_PASSWORD").map(Secret.init)
    }

    /// Applies the `MATRIARCH_…` environment variables. An unknown variable is an error only if its name is
    /// close to a setting's name, and so is probably a typo. Other variables with the prefix are ignored,
    /// because container platforms define some by themselves, such as `MATRIARCH_SERVICE_HOST`.
    private mutating func readEnvironment() {
        for setting in Setting.all {
            if let value = variable(setting.variable) {
                handle(setting.key, value, from: .environment(setting.variable))
            }
        }
        let prefix = Setting.variablePrefix
        let known = Setting.all.map { String($0.variable.dropFirst(prefix.count)) }
        for name in sources.machine.environment.keys.sorted() where name.hasPrefix(prefix) {
            let word = String(name.dropFirst(prefix.count))
            if known.contains(word) { continue }
            if let meant = SpellingSuggestion.match(for: word, among: known) {
                let problem = "no such setting; did you mean \(prefix)\(meant)?"
                errors.append(ConfigurationError(at: .environment(name), problem))
            }
        }
    }

    private mutating func readFile(_ path: String, mayBeMissing: Bool = false, depth: Int = 0) {
        switch sources.files.bytes(path) {
        case .success(let bytes):
            for entry in ConfigurationFileParser.parse(bytes) {
                switch entry {
                case .success(let line): handle(line, of: path, depth: depth)
                case .failure(let problem):
                    let origin = SettingOrigin.file(path: path, line: problem.number)
                    errors.append(ConfigurationError(at: origin, problem.text.withoutControls))
                }
            }
        case .failure(.missing):
            if !mayBeMissing { refuse(file: path, "there is no such file") }
        case .failure(.unreadable(let reason)):
            refuse(file: path, "the file cannot be read: \(reason)")
        }
    }

    private mutating func refuse(file path: String, _ problem: String) {
        errors.append(ConfigurationError(at: .file(path: path, line: nil), problem))
    }

    private mutating func handle(_ line: ConfigurationFileParser.Line, of path: String, depth: Int) {
        let origin = SettingOrigin.file(path: path, line: line.number)
        guard line.key == "include_dir" else {
            let earlier = configuration.origin(of: line.key)
            if case .file = earlier {
                let text = "this setting was already set at \(earlier); this later line overrides it"
                notices.append(ConfigurationNotice(origin: origin, key: line.key, text: text))
            }
            return handle(line.key, line.value, from: origin)
        }
        guard depth < SettingInclude.mostDepth else {
            let problem =
                "includes are nested more than \(SettingInclude.mostDepth) deep; does a file include itself?"
            return refuse(line.key, line.value, origin, problem)
        }
        include(directory: absolute(line.value, besides: path), from: origin, depth: depth + 1)
    }

    /// Reads every `*.conf` file in `directory`, sorted by name, as `include_dir` does in Postgres.
    private mutating func include(directory: String, from origin: SettingOrigin, depth: Int) {
        switch sources.files.names(directory) {
        case .success(let names):
            for file in SettingInclude.files(among: names, in: directory) { readFile(file, depth: depth) }
        case .failure(.missing):
            refuse("include_dir", directory, origin, "there is no such directory")
        case .failure(.unreadable(let reason)):
            refuse("include_dir", directory, origin, "the directory cannot be read: \(reason)")
        }
    }

    private func absolute(_ path: String, besides file: String) -> String {
        let trimmed = path.count > 1 && path.hasSuffix("/") ? String(path.dropLast()) : path
        guard !trimmed.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return trimmed }
        return file[...slash] + trimmed
    }

    private mutating func handle(_ key: String, _ value: String, from origin: SettingOrigin) {
        guard let setting = Setting.named(key) else {
            let keys = Setting.all.map(\.key) + ["include_dir"]
            let hint = SpellingSuggestion.suggestion(for: key, among: keys)
            let lists =
                "; 'matriarchd --describe-config' lists all settings. Set PostgreSQL parameters with "
                + "'matriarch config set' or 'config apply', or in matriarch_parameters if you use Ansible"
            let advice = hint.isEmpty ? lists : hint
            return refuse(key, value, origin, "no such setting\(advice)")
        }
        do {
            try Self.checkText(value)
            try setting.take(value, &configuration)
            configuration.note(origin, of: key)
        } catch {
            brokenKeys.append(key)
            let mayHavePassword =
                key == "standby_source" && (value.contains("@") || value.lowercased().contains("pass"))
            refuse(key, mayHavePassword ? "(hidden)" : value.withoutControls, origin, error.problem)
        }
    }

    /// Rejects characters that no setting may contain, whatever its source. In environment variables and
    /// flags, invalid UTF-8 has already been replaced with U+FFFD, so that character is rejected too.
    private static func checkText(_ value: String) throws(InvalidSettingValue) {
        if value.unicodeScalars.contains("\u{FFFD}") {
            throw .bad("the value is not valid UTF-8, or contains the replacement character U+FFFD")
        }
        if value.unicodeScalars.contains(where: \.isControl) {
            throw .bad("the value has a control character, which is not allowed in any setting")
        }
    }

    private mutating func refuse(_ key: String, _ value: String, _ origin: SettingOrigin, _ problem: String) {
        errors.append(ConfigurationError(at: origin, key: key, value: value, problem))
    }

    /// Sets the defaults that depend on the values of other settings.
    private mutating func resolveDefaults() {
        if configuration.primaryRegion.isEmpty { configuration.primaryRegion = configuration.region }
        if configuration.peers.isEmpty, !configuration.isSet("bootstrap_expect") {
            configuration.bootstrapExpect = 1
        }
        if configuration.replicationCertificates != .off, !configuration.isSet("tls") {
            configuration.tls = .off
        }
        if configuration.nodeAddress.isEmpty {
            let alone = configuration.peers.isEmpty ? "127.0.0.1" : ""
            configuration.nodeAddress = sources.machine.addresses.first ?? alone
        }
        if !configuration.isSet("postgres_bin_directory"), let server = binDirectoryMatchingData {
            configuration.postgresBinDirectory = server
        }
    }

    /// The directory of the installed Postgres programs whose major version matches the data directory,
    /// because a newer version cannot run on that data. It is nil if there is no match, or if only one
    /// version is installed.
    ///
    /// During an adoption or a clone the data directory may be empty, so the `PG_VERSION` files in the
    /// agent's directories next to it are read too.
    private var binDirectoryMatchingData: String? {
        let servers = sources.machine.postgresBinDirectories
        // With only one installed version there is nothing to choose, so the disk is not read. A hung disk
        // would block the read.
        guard servers.count > 1 else { return nil }
        let own = ["", ".adopted", ".previous", ".wal"].map { configuration.dataDirectory + $0 }
        for place in sources.adopted.map({ [$0] }) ?? own {
            guard case .success(let bytes) = sources.files.bytes(place + "/PG_VERSION") else { continue }
            let version = String(decoding: bytes, as: UTF8.self).filter { !$0.isWhitespace }
            return servers.first { HostEnvironment.version(in: $0) == version }
        }
        return nil
    }
}

extension Unicode.Scalar {
    fileprivate var isControl: Bool { value < 0x20 || (0x7F...0x9F).contains(value) }
}

extension String {
    /// The string with each control character replaced by U+FFFD, so that it is safe to print on a terminal.
    package var withoutControls: String {
        String(String.UnicodeScalarView(unicodeScalars.map { $0.isControl ? "\u{FFFD}" : $0 }))
    }
}
