import Lab

/// A column of the comparison: a product with its settings.
struct Product {
    /// Names it in `--only` and in the results.
    var key: String
    var name: String
    /// A former primary becomes a standby without an operator.
    var rejoins = true
    /// A command whose output holds the version.
    var versionCommand: () throws -> [String]
    var start: () throws -> any Contestant
    /// Short timers favour a product after a loss, and harm it in a stall.
    var startForStalls: (() throws -> any Contestant)?

    static var all: [Product] {
        let patroni = { [PatroniCluster.newest + "/patroni", "--version"] }
        return [
            Product(
                key: "matriarch", name: "Matriarch",
                versionCommand: { [try Programs.find()["matriarchd"], "--version"] },
                start: { try ClusterContestant() }),
            Product(
                key: "patroni-safest", name: "Patroni, safest", versionCommand: patroni,
                start: { try startPatroni(.safest) },
                startForStalls: {
                    var defaults = PatroniCluster.Settings()
                    (defaults.synchronousMode, defaults.isStrict) = ("quorum", true)
                    return try startPatroni(defaults)
                }),
            Product(
                key: "patroni-fastest", name: "Patroni, fastest", versionCommand: patroni,
                start: { try startPatroni(.quick) }),
            Product(
                key: "pg_auto_failover", name: "pg_auto_failover",
                versionCommand: { [AutoFailoverCluster.program, "version"] },
                start: { try AutoFailoverCluster(on: BareMachines(4)) }),
            Product(
                key: "repmgr", name: "repmgr", rejoins: false,
                versionCommand: {
                    ["dpkg-query", "--show", "--showformat=${Version}", "postgresql-15-repmgr"]
                },
                start: {
                    var settings = RepmgrCluster.Settings.quick
                    settings.hasSSH = true
                    return try RepmgrCluster(settings, on: BareMachines(3))
                }),
        ]
    }

    func version() throws -> String {
        let said = try Tool.run(try versionCommand())
        guard let match = said.firstMatch(of: #/\d+(?:\.\d+)+/#) else {
            throw LabError("\(name) tells no version: \(said)")
        }
        return String(match.output)
    }

    static func startPatroni(_ settings: PatroniCluster.Settings) throws -> PatroniCluster {
        try PatroniCluster(settings, on: BareMachines(3), programs: PatroniCluster.newest).start()
    }
}
