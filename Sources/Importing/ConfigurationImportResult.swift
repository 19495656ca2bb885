public import Config

/// The result of importing a Patroni or repmgr configuration: the equivalent Matriarch settings, and remarks
/// on the keys that were not converted.
///
/// A remark lists the names of keys. It shows a key's value only if that key is known to contain no secret.
public struct ConfigurationImportResult: Encodable, Sendable {
    /// One setting of the generated matriarch.conf, with its comment.
    public struct ImportedSetting: Encodable, Equatable, Sendable {
        public let key: String
        public let value: String
        /// The comment that is printed above the setting. It says where the value was imported from, or how
        /// the operator should choose it.
        public let comment: String
    }

    /// The category of a remark, such as "needs attention" or "no equivalent in Matriarch". The generated
    /// file prints the categories in the order of these cases.
    public enum RemarkCategory: String, Encodable, CaseIterable, Sendable {
        case attention, command
        case noCounterpart = "no_counterpart"
        case unknown, timer, adopted, needless
    }

    /// A note for the operator about one or more keys of the imported configuration.
    public struct ImportRemark: Encodable, Equatable, Sendable {
        public let kind: RemarkCategory
        public fileprivate(set) var keys: [String]
        public let text: String
    }

    /// The paths of the configuration files that the import has read.
    public internal(set) var sources: [String] = []
    public private(set) var settings: [ImportedSetting] = []
    /// The settings that the operator has to decide on. The generated file contains them commented out.
    public private(set) var suggestions: [ImportedSetting] = []
    public private(set) var remarks: [ImportRemark] = []

    /// Imports the Patroni configuration at `path`.
    ///
    /// - Parameter secretFile: The path of the cluster secret file, or nil if this machine does not have one
    ///   yet.
    public static func ofPatroni(
        _ path: String, dynamic: String? = nil, files: ConfigurationFileAccess, secretFile: String? = nil
    ) throws(ImportError) -> ConfigurationImportResult {
        var work = PatroniImport(try PatroniFiles(path, dynamic: dynamic, files), files)
        return work.run(secretFile: secretFile)
    }

    /// Imports the repmgr configuration at `path`.
    ///
    /// - Parameter secretFile: The path of the cluster secret file, or nil if this machine does not have one
    ///   yet.
    public static func ofRepmgr(
        _ path: String, files: ConfigurationFileAccess, secretFile: String? = nil
    ) throws(ImportError) -> ConfigurationImportResult {
        var work = try RepmgrImport(path, files)
        return work.run(secretFile: secretFile)
    }

    func value(of key: String) -> String? { settings.first { $0.key == key }?.value }

    mutating func set(_ key: String, _ value: String, from origin: String) {
        set([ImportedSetting(key: key, value: value, comment: origin)])
    }

    /// Adds `lines` to the settings if matriarchd would accept them together with the existing settings.
    /// Otherwise the function adds a remark that says why the lines were not imported.
    mutating func set(_ lines: [ImportedSetting]) {
        guard let (key, problem) = refusal(to: lines) else { return settings += lines }
        let line = lines.first { $0.key == key } ?? lines[0]
        remark(.attention, line.comment, "NOT imported: set \(line.key) yourself. \(problem)")
    }

    func refusal(to lines: [ImportedSetting]) -> (key: String?, problem: String)? {
        if let line = lines.first(where: { $0.value.unicodeScalars.contains(where: \.isUnprintable) }) {
            return (line.key, "The value has a line break, a control character, or bytes that are not UTF-8.")
        }
        let bytes = Array((settings + lines).map { $0.assignment + "\n" }.joined().utf8)
        let machine = HostEnvironment(
            hostName: "node", addresses: ["192.0.2.1"], postgresBinDirectories: ["/bin"], environment: [:])
        let files = ConfigurationFileAccess(
            bytes: { _ in .success(bytes) }, names: { _ in .failure(.missing) })
        guard case .refused(let errors) = Configuration.read(.init(machine: machine, files: files)),
            let error = errors.first
        else { return nil }
        return (error.key, "\(error.key ?? "The value"): \(error.problem).")
    }

    mutating func suggest(_ key: String, _ value: String, _ comment: String) {
        suggestions.append(ImportedSetting(key: key, value: value, comment: comment))
    }

    /// Adds a remark about `key`. If a remark with the same kind and text already exists, the key is added to
    /// that remark instead.
    mutating func remark(_ kind: RemarkCategory, _ key: String?, _ text: String) {
        let keys = key.map { [$0] } ?? []
        guard let index = remarks.firstIndex(where: { $0.kind == kind && $0.text == text }) else {
            return remarks.append(ImportRemark(kind: kind, keys: keys, text: text))
        }
        remarks[index].keys += keys
    }
}
