/// The result of one diagnostic check of a node, as `matriarch doctor` prints it.
public struct DiagnosticFinding: Hashable, Codable, Sendable {
    public enum Severity: String, Hashable, Codable, Sendable, Comparable, CaseIterable {
        /// The check found nothing wrong.
        case ok = "ok"
        /// The finding is worth knowing, but needs no action.
        case note = "note"
        /// The problem will cause harm later, for example in a failover or when a disk fills up.
        case warning = "warning"
        /// The problem causes harm now.
        case alarm = "alarm"

        public static func < (left: Severity, right: Severity) -> Bool {
            allCases.firstIndex(of: left) ?? 0 < allCases.firstIndex(of: right) ?? 0
        }
    }

    /// The name of the node that was checked.
    public var node: String
    /// The subject of the check in a word or two, such as `clock` or `ports`.
    public var subject: String
    public var severity: Severity
    public var text: String
    /// The command or configuration change that fixes the problem. It is nil if there is none to suggest.
    public var remedy: String?
    /// Whether this is a warning about something that the operator may have chosen deliberately. Such a
    /// warning does not make `matriarch doctor` fail.
    public var isAdvice: Bool?

    public var needsOperator: Bool { severity >= .warning && isAdvice != true }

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

    public static func advice(_ subject: String, _ text: String, remedy: String) -> DiagnosticFinding {
        var finding = DiagnosticFinding(.warning, subject, text, remedy: remedy)
        finding.isAdvice = true
        return finding
    }
}
