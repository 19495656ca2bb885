internal import Postgres

/// The findings and actions of `matriarch adopt`. Scripts rely on the keys of its JSON form, so they must not
/// change.
public struct AdoptionReport: Encodable, Sendable {
    /// A Postgres parameter whose value in `pg_settings` will change because of the adoption.
    public struct Difference: Encodable, Sendable {
        public let setting: String
        public let now: String
        public let afterwards: String
    }

    /// The reasons why the data directory cannot be adopted, each with its remedy.
    public var obstacles: [String] = []
    public var differences: [Difference] = []
    /// Notes and warnings for the operator.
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

    /// The report as text: a table of the changed parameters, followed by the notes in `lines`.
    public var text: String {
        let rows =
            [["setting", "now", "afterwards"]]
            + differences.map { [$0.setting, $0.now, $0.afterwards].map { $0.isEmpty ? "''" : $0 } }
        let widths = [0, 1].map { column in min(48, rows.map { $0[column].count }.max() ?? 0) }
        let table = rows.map { row in
            zip(row, widths).map { $0 + String(repeating: " ", count: max(0, $1 - $0.count) + 2) }.joined()
                + row[2]
        }
        return AccessFileGenerator.text((differences.isEmpty ? [] : table + [""]) + lines)
    }

    /// Runs `check` and returns its result. If it throws, the error is added to `obstacles` and nil is
    /// returned, so that the remaining checks can still run.
    mutating func attempt<Value>(_ check: () throws -> Value) -> Value? {
        do { return try check() } catch {
            obstacles.append("\(error)")
            return nil
        }
    }
}

/// The settings from this node's Matriarch configuration that affect the adoption of a data directory.
public struct AdoptionNodeSettings: Sendable {
    public var lease = Duration.zero
    /// The value of the setting `synchronous_mode`, such as `auto` or `quorum`.
    public var synchronousMode = ""
    public var wantsTLS = false
    public var proxyPort = 0
    public var proxySocketDirectory: String?
    public var mayShareMachine = false
    public var replicationRole = ""
    public var isReplicationPasswordGiven = false
    /// The password for the administrators' role that the operator has configured; nil if none is configured.
    public var operatorPassword: String?

    public init() {}
}
