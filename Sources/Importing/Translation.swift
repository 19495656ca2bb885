public import Config

/// Our settings for those of another manager, and what became of each of its keys.
///
/// Remarks name keys. They show a value only where the key is known to hold no secret.
public struct Translation: Encodable, Sendable {
    public struct Line: Encodable, Equatable, Sendable {
        public let key: String
        public let value: String
        /// Where the value comes from, or how to find it.
        public let comment: String
    }

    /// In the order in which they are printed.
    public enum Fate: String, Encodable, CaseIterable, Sendable {
        case attention, command
        case noCounterpart = "no_counterpart"
        case unknown, timer, adopted, needless
    }

    public struct Remark: Encodable, Equatable, Sendable {
        public let kind: Fate
        public fileprivate(set) var keys: [String]
        public let text: String
    }

    /// The files that were read.
    public internal(set) var sources: [String] = []
    public private(set) var settings: [Line] = []
    /// The settings that the operator has to decide on, printed as comments.
    public private(set) var suggestions: [Line] = []
    public private(set) var remarks: [Remark] = []

    /// - Parameter secretFile: the cluster's secret, if this machine has it already.
    public static func ofPatroni(
        _ path: String, dynamic: String? = nil, files: ConfigurationFiles, secretFile: String? = nil
    ) throws(ImportError) -> Translation {
        var work = PatroniImport(try PatroniFiles(path, dynamic: dynamic, files), files)
        return work.run(secretFile: secretFile)
    }

    /// - Parameter secretFile: the cluster's secret, if this machine has it already.
    public static func ofRepmgr(
        _ path: String, files: ConfigurationFiles, secretFile: String? = nil
    ) throws(ImportError) -> Translation {
        var work = try RepmgrImport(path, files)
        return work.run(secretFile: secretFile)
    }

    func value(of key: String) -> String? { settings.first { $0.key == key }?.value }

    mutating func set(_ key: String, _ value: String, from origin: String) {
        set([Line(key: key, value: value, comment: origin)])
    }

    /// Takes the lines if matriarchd would, beside those that are there. Otherwise a remark says why not.
    mutating func set(_ lines: [Line]) {
        guard let (key, problem) = refusal(to: lines) else { return settings += lines }
        let line = lines.first { $0.key == key } ?? lines[0]
        remark(.attention, line.comment, "NOT imported: set \(line.key) yourself. \(problem)")
    }

    func refusal(to lines: [Line]) -> (key: String?, problem: String)? {
        if let line = lines.first(where: { $0.value.unicodeScalars.contains(where: \.isUnprintable) }) {
            return (line.key, "The value has a line break, a control character, or bytes that are not UTF-8.")
        }
        let bytes = Array((settings + lines).map { $0.assignment + "\n" }.joined().utf8)
        let machine = Machine(
            hostName: "node", addresses: ["192.0.2.1"], postgresBinDirectories: ["/bin"], environment: [:])
        let files = ConfigurationFiles(bytes: { _ in .success(bytes) }, names: { _ in .failure(.missing) })
        guard case .refused(let errors) = Configuration.read(.init(machine: machine, files: files)),
            let error = errors.first
        else { return nil }
        return (error.key, "\(error.key ?? "The value"): \(error.problem).")
    }

    mutating func suggest(_ key: String, _ value: String, _ comment: String) {
        suggestions.append(Line(key: key, value: value, comment: comment))
    }

    /// Keys with the same text share one remark.
    mutating func remark(_ kind: Fate, _ key: String?, _ text: String) {
        let keys = key.map { [$0] } ?? []
        guard let index = remarks.firstIndex(where: { $0.kind == kind && $0.text == text }) else {
            return remarks.append(Remark(kind: kind, keys: keys, text: text))
        }
        remarks[index].keys += keys
    }
}
