/// The parsed value of `standby_source`: a libpq connection string, with one or more hosts, for the external
/// primary that a standby cluster replicates from.
public struct StandbySourceConninfo: Hashable, Sendable {
    public var hosts: [String]
    /// The port of each host, in the same order as `hosts`.
    public var ports: [Int]
    public var user: String
    public var password: Secret?
    /// The remaining keywords of the connection string, which are passed to libpq unchanged.
    public var parameters: [String: String]

    private static let passed = [
        "application_name", "channel_binding", "dbname", "require_auth", "ssl_min_protocol_version",
        "sslcert", "sslcrl", "sslkey", "sslmode", "sslrootcert", "sslsni",
    ]
    /// The keywords that are accepted but ignored, because the agent itself connects to the hosts and finds
    /// the primary among them.
    private static let ignored = ["connect_timeout", "target_session_attrs", "replication"]
    private static let mostHosts = 9

    /// The reason why a connection string is invalid. The text is worded to follow the name of the setting or
    /// flag in an error message.
    public struct Problem: Error, CustomStringConvertible { public let description: String }

    public static func read(_ text: String) throws(Problem) -> StandbySourceConninfo {
        do { return try StandbySourceConninfo(text) } catch { throw Problem(description: error.problem) }
    }

    init(_ text: String) throws(InvalidSettingValue) {
        guard text.utf8.count <= 2000, var values = Conninfo(text)?.values else {
            throw .bad(
                "value must be a connection string such as 'host=db1 user=replicator' (at most 2000 bytes)")
        }
        func list(_ key: String) -> [String] {
            (values.removeValue(forKey: key) ?? "").split(separator: ",", omittingEmptySubsequences: false)
                .map(\.trimmed)
        }
        let (hosts, ports) = (list("host"), list("port").map { $0.isEmpty ? 5432 : Int($0) ?? 0 })
        guard hosts.count <= Self.mostHosts, !hosts.contains(where: { $0.isEmpty || $0.hasPrefix("/") })
        else {
            throw .bad(
                "value must contain host= with 1 to \(Self.mostHosts) host names or IP addresses"
            )
        }
        guard ports.count == 1 || ports.count == hosts.count, ports.allSatisfy((1...65535).contains) else {
            throw .bad("value must have one port (1 to 65535) for all hosts, or one for each host")
        }
        (self.hosts, self.ports) = (hosts, hosts.indices.map { ports[min($0, ports.count - 1)] })
        user = values.removeValue(forKey: "user") ?? "postgres"
        password = values.removeValue(forKey: "password").map(Secret.init)
        parameters = values.filter { !Self.ignored.contains($0.key) }
        guard parameters.keys.allSatisfy(Self.passed.contains) else {
            throw .bad(
                "value has an unsupported keyword; allowed: host, port, user, password, "
                    + Self.passed.joined(separator: ", "))
        }
    }

    /// The connection string in keyword/value form, without the password.
    var text: String {
        let ports = ports.map(String.init).joined(separator: ",")
        let rest = parameters.map { "\($0)=\($1)" }.sorted()
        return (["host=\(hosts.joined(separator: ","))", "port=\(ports)", "user=\(user)"] + rest).joined(
            separator: " ")
    }
}

extension SettingKind where Value == StandbySourceConninfo {
    static var connectionString: Self {
        SettingKind(
            allowed: "a connection string of libpq",
            parse: { (text) throws(InvalidSettingValue) -> StandbySourceConninfo in
                try StandbySourceConninfo(text)
            }, print: { $0.text })
    }
}
