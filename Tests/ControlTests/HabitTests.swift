import Consensus
import Supervision
import Testing

@testable import Control

/// What users of patronictl and repmgr type, on pg3 of the cluster `main`, whose primary is pg1.
@Suite struct HabitTests {
    private static func status(cluster: String = "main", tags: [String: String] = [:]) -> StatusReport {
        var status = StatusReport(cluster: cluster, node: "pg3")
        (status.primary, status.writable) = ("pg1", true)
        status.members = ["pg1", "pg2", "pg3"].map { name in
            var line = StatusReport.MemberStatus(
                name: name, state: .started, role: name == "pg1" ? .primary : .replica, region: "iad",
                voter: true, address: "10.0.0.1", checks: .init(total: 3), reachable: true, createdSeconds: 0)
            line.tags = tags[name].map { ["replicatefrom=\($0)"] } ?? []
            return line
        }
        return status
    }

    private func parsed(_ line: String) throws -> Invocation {
        guard
            case .run(let invocation) = try ArgumentParser.parse(line.split(separator: " ").map(String.init))
        else { throw UsageError(description: "\(line) runs nothing") }
        return invocation
    }

    private func settled(_ line: String, cluster: String = "main") throws -> Invocation {
        try parsed(line).validated(by: Self.status(cluster: cluster))
    }

    private static let meanings: [(String, String)] = [
        ("list", "status"), ("list main -e -f json", "status --wide --json"),
        ("list -fjson", "status --json"),
        ("list --format=pretty -t", "status"), ("list -W", "status --watch"),
        ("list --watch 2 main", "status --watch"), ("list -w0.5", "status --watch"),
        ("--config /x topology", "status --wide --config /x"), ("history main -f json", "events --json"),
        ("show-config main", "config show"), ("dsn main -r replica", "url --readonly"),
        ("edit-config main -p work_mem=8MB --force -q", "config set work_mem=8MB"),
        ("edit-config -s postgresql.parameters.a='x=1' --pg=b=2", "config set a=x=1 b=2"),
        ("edit-config -p work_mem=null", "config reset work_mem"),
        ("switchover pg2", "switchover --to pg2"), ("switchover main", "switchover"),
        ("switchover --candidate pg2 --dry-run", "switchover --to pg2 --dry-run"),
        ("switchover main --master pg1 --candidate=pg2 --scheduled now", "switchover --to pg2"),
        ("switchover --leader pg1 --scheduled 02:00 --force", "switchover --at 02:00"),
        ("failover main --candidate pg2 --force", "failover --to pg2"), ("failover main --force", "failover"),
        ("failover pg2 --force", "failover --to pg2"), ("restart main pg2 --force", "restart pg2"),
        ("restart pg2 --scheduled 02:00", "restart pg2 --at 02:00"),
        ("restart --rolling --scheduled 02:00", "restart --rolling --at 02:00"),
        ("reinit main pg2 --wait --force", "reinit pg2"), ("flush main switchover", "switchover --abort"),
        ("flush main pg2 restart --force", "restart pg2 --abort"), ("flush main restart", "restart --abort"),
        ("pause main --wait", "pause"), ("resume main", "resume"), ("cluster show --compact", "status"),
        ("service status --detail", "status --wide"), ("node status", "status --wide"),
        ("cluster event --all --node-name pg2", "events --all --node pg2"), ("cluster matrix", "doctor"),
        ("node check", "doctor"), ("daemon pause", "pause"), ("service unpause", "resume"),
        ("standby switchover", "switchover --to pg3"),
        (
            "-v standby switchover --siblings-follow --force-rewind -F --dry-run",
            "switchover --to pg3 --dry-run"
        ),
    ]

    @Test(arguments: meanings)
    func aHabitRunsOurCommand(typed: String, ours: String) throws {
        let (theirs, own) = (try settled(typed), try parsed(ours))
        #expect(own.assumptions == ClusterPreconditions(), "\(ours) is no command of our own")
        #expect(theirs.entry == own.entry)
        #expect(theirs.arguments == own.arguments)
        #expect(theirs.config == own.config)
    }

    private static let refusals: [(String, String)] = [
        ("-c /etc/patroni.yml list", "--config FILE"), ("-f repmgr.conf standby switchover", "--config FILE"),
        ("list -f yaml", "For JSON, use --json"), ("list -f", "a value is missing"),
        ("list a b", "argument 'b'"),
        ("list --group 1", "Citus"), ("list --to pg2", "no such flag"),
        ("query -c select", "matriarch connect"),
        ("edit-config", "matriarch config set"), ("edit-config -s ttl=30", "lease_duration"),
        ("edit-config -p a=1 -p b=null", "matriarch config reset"), ("reload main", "systemctl reload"),
        ("remove main", "matriarch release"), ("restart main --pending", "--rolling"),
        ("restart --force", "name one member"), ("restart main pg1 pg2", "name one member"),
        ("restart --typo", "no such flag"), ("reinit", "NODE is missing"), ("flush main", "--abort"),
        ("switchover --candidate pg2 --to pg3", "is given twice"), ("switchover --candidate", "is missing"),
        ("standby promote", "matriarch failover --to"), ("standby clone -h pg1", "matriarch reinit"),
        ("standby unregister --node-id 2", "matriarch member remove"),
        ("node rejoin", "no command is needed"),
        ("standby switchover --always-promote", "loses no commit"),
        ("standby switchover pg2", "unexpected argument"),
        ("node check --nagios", "status --check"), ("standby", "must be one of: standby switchover"),
        ("logs", "journalctl -u matriarchd"), ("version main", "matriarch status --json"),
    ]

    @Test(arguments: refusals)
    func whatHasNoCounterpartNamesOurs(typed: String, advice: String) {
        let error = #expect(throws: UsageError.self) { try parsed(typed) }
        #expect(error?.description.contains(advice) == true, "\(error?.description ?? "")")
    }

    @Test(arguments: [
        ("list other", "main", "is not the name of this cluster", ExitCode.usage),
        ("restart pg1 pg2", "main", "is not the name of this cluster", .usage),
        ("restart main", "main", "restart --rolling", .refused),
        ("restart pg2 --force", "pg2", "is the cluster", .usage),
        ("reinit main --force", "main", "name one member", .usage),
        ("switchover other --candidate pg2", "main", "is neither", .usage),
        ("switchover pg2", "pg2", "the cluster and a member", .usage),
        ("switchover pg2 --candidate pg3", "main", "both pg2 and pg3", .usage),
        ("switchover --leader pg2 --candidate pg3", "main", "pg2 is not the primary", .refused),
    ])
    func whatTheClusterContradictsIsNotRun(typed: String, cluster: String, reason: String, code: ExitCode) {
        let error = #expect(throws: SettingsRefusal.self) { try settled(typed, cluster: cluster) }
        #expect(error?.description.contains(reason) == true, "\(error?.description ?? "")")
        #expect(error?.exitCode == code)
    }

    @Test func ourOwnWordsKeepTheirMeaning() throws {
        #expect(try settled("failover --to pg2 --force").has(.force))
        #expect(try settled("restart pg2", cluster: "pg2")[.node] == "pg2")
        #expect(try parsed("failover --candidate pg2 --force").assumptions.notes.count == 1)
    }

    @Test func eachHabitRunsOrAdvisesAndHasHelp() throws {
        for foreign in CompatibilityCommandTable.all {
            for name in foreign.names where name != "version" {
                let words = name.split(separator: " ").map(String.init) + ["--help"]
                guard case .advice(let advice) = foreign.meaning else {
                    guard case .help = try ArgumentParser.parse(words) else {
                        Issue.record("\(name) has no help")
                        continue
                    }
                    continue
                }
                #expect(throws: UsageError(description: "\(name): \(advice)")) {
                    try ArgumentParser.parse(words)
                }
            }
        }
    }

    @Test(arguments: [
        (["pg3": "pg2"], [String]()),
        (["pg3": "pg9"], ["ignoring the tag replicatefrom=pg9: pg9 is not a member"]),
        (["pg3": "pg3"], ["ignoring the tag replicatefrom=pg3: a member can't replicate from itself"]),
        (
            ["pg3": "pg2", "pg2": "pg1"],
            [
                "ignoring the tag replicatefrom=pg2: pg2 has a replicatefrom tag too, and chains of tags are "
                    + "not supported"
            ]
        ),
    ])
    func doctorWarnsOfASourceThatIsNotFollowed(tags: [String: String], warnings: [String]) {
        #expect(Self.status(tags: tags).findings.filter { $0.subject == "tags" }.map(\.text) == warnings)
    }
}
