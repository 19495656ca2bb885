/// The result of one check of a node, for `matriarch doctor`.
public struct Finding: Hashable, Codable, Sendable {
    public enum Severity: String, Hashable, Codable, Sendable, Comparable, CaseIterable {
        /// Checked, and as it should be.
        case ok = "ok"
        /// Worth knowing; nothing has to be done.
        case note = "note"
        /// Will cause harm later: in a failover, or when something fills up.
        case warning = "warning"
        /// Causes harm now.
        case alarm = "alarm"

        public static func < (left: Severity, right: Severity) -> Bool {
            allCases.firstIndex(of: left) ?? 0 < allCases.firstIndex(of: right) ?? 0
        }
    }

    /// The node that the finding is about.
    public var node: String
    /// What was checked, in a word or two: `clock`, `ports`.
    public var subject: String
    public var severity: Severity
    public var text: String
    /// The command, or the edit, that fixes the problem.
    public var remedy: String?
    /// A warning of something that the operator may want so. It does not make `doctor` fail.
    public var isAdvice: Bool?

    public var needsHands: Bool { severity >= .warning && isAdvice != true }

    private enum CodingKeys: String, CodingKey {
        case node
        case subject
        case severity
        case text
        case remedy
        case isAdvice = "advice"
    }

    public init(
        _ severity: Severity, _ subject: String, _ text: String, remedy: String? = nil, node: String = ""
    ) {
        self.node = node
        self.subject = subject
        self.severity = severity
        self.text = text
        self.remedy = remedy
    }

    /// The remedy for a file system of PostgreSQL or of the agent that is running out of space.
    public static let fullDiskRemedy =
        "enlarge the file system, or remove files that belong to other programs. Never delete files in "
        + "pg_wal, the data directory, a tablespace or state_directory"

    public static func advice(_ subject: String, _ text: String, remedy: String) -> Finding {
        var finding = Finding(.warning, subject, text, remedy: remedy)
        finding.isAdvice = true
        return finding
    }
}
