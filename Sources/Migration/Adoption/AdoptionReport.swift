internal import Postgres

/// What `adopt` found, and what it did. Scripts rely on the keys.
public struct AdoptionReport: Encodable, Sendable {
    /// A row of `pg_settings` that changes.
    public struct Difference: Encodable, Sendable {
        public let setting: String
        public let now: String
        public let afterwards: String
    }

    /// Why the directory can't be adopted, each with its remedy.
    public var obstacles: [String] = []
    public var differences: [Difference] = []
    /// Sentences for the operator.
    public var lines: [String] = []

    private enum CodingKeys: String, CodingKey {
        case verdict
        case obstacles
        case differences
        case lines
    }

    public init(obstacles: [String] = [], lines: [String] = []) {
        (self.obstacles, self.lines) = (obstacles, lines)
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(obstacles.isEmpty ? "accepted" : "refused", forKey: .verdict)
        try container.encode(obstacles, forKey: .obstacles)
        try container.encode(differences, forKey: .differences)
        try container.encode(lines, forKey: .lines)
    }

    /// The differences as a table, and the lines.
    public var text: String {
        let rows =
            [["setting", "now", "afterwards"]]
            + differences.map { [$0.setting, $0.now, $0.afterwards].map { $0.isEmpty ? "''" : $0 } }
        let widths = [0, 1].map { column in min(48, rows.map { $0[column].count }.max() ?? 0) }
        let table = rows.map { row in
            zip(row, widths).map { $0 + String(repeating: " ", count: max(0, $1 - $0.count) + 2) }.joined()
                + row[2]
        }
        return AccessRules.text((differences.isEmpty ? [] : table + [""]) + lines)
    }

    /// Runs a check. What it throws is an obstacle, and the other checks go on.
    mutating func attempt<Value>(_ check: () throws -> Value) -> Value? {
        do { return try check() } catch {
            obstacles.append("\(error)")
            return nil
        }
    }
}

/// What the node's own settings say about the cluster that takes the data over.
public struct AdoptionTerms: Sendable {
    public var lease = Duration.zero
    /// The value of `synchronous_mode`.
    public var synchronousMode = ""
    public var wantsTLS = false
    public var proxyPort = 0
    public var proxySocketDirectory: String?
    public var mayShareMachine = false
    public var replicationRole = ""
    public var isReplicationPasswordGiven = false
    /// Nil when the agent would make one up.
    public var operatorPassword: String?

    public init() {}
}
