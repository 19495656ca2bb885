import Platform
import Supervision
import TestSupport
import Testing

@testable import Backup
@testable import Postgres

/// Only `--keep` decides what expires, and never the last backup without damage.
@Suite struct RetentionTests {
    /// Each word is a kind, the day, `!` for damage and `?` for missing files.
    /// Today is day 100, and 14 days are kept.
    @Test(
        arguments: [
            ("f80 f90", nil), ("f70 d71 f80 f90", 2), ("f10 f20", 1), ("f60 f70 f80! f90!", 3),
            ("f70 f80! f90!", nil), ("f60 f70! d71 f80!", 2), ("f70 f80! f90", 2), ("f70! f80!", 1),
            ("f99 f155", nil), ("f70 f80? f90", nil), ("f60 f70 f80? f90?", 3),
        ] as [(String, Int?)])
    func fullBackupsToKeep(_ backups: String, _ count: Int?) throws {
        let entries = try backups.split(separator: " ").map { word in
            let time = try #require(Int(word.filter(\.isNumber))) * 86400
            return #"{"type": "\#(word.first == "f" ? "full" : "diff")", "error": \#(word.last == "!"), "#
                + #""label": "\#(word)", "database": {"id": 1}, "#
                + #""info": {"size": 0, "repository": {"delta": 0}}, "#
                + #""timestamp": {"start": \#(time), "stop": \#(time)}}"#
        }
        let rest = #""status": {"code": 0, "message": "ok"}, "db": [], "archive": []"#
        let retention = try BackupRetention(
            parsing: #"[{\#(rest),"backup": [\#(entries.joined(separator: ","))]}]"#,
            broken: backups.split(separator: " ").filter { $0.last == "?" }.map(String.init))
        #expect(retention.fullBackupsToKeep(days: 14, at: 100 * 86400) == count)
    }

    @Test(.requiresTools("pgbackrest")) func eachDeprecatedNameCountsAsThePresentOne() throws {
        func help(_ words: String...) throws -> String {
            try ChildProcess.run("/usr/bin/pgbackrest", ["help"] + words, until: Deadline.after(.seconds(60)))
                .1
        }
        func read(_ name: Substring) -> String? {
            try? PgBackRestOptionParser.read(name + "=1", isFromFile: true).name
        }
        var seen: Set<Substring> = []
        for command in ["backup", "archive-push"] {
            for option in try help(command).matches(of: #/\n  --([a-z0-9-]+)/#).map(\.1) {
                let names = try help(command, String(option)).firstMatch(of: #/\ndeprecated names?:([^:]*)/#)?
                    .1
                for old in names?.split(whereSeparator: { $0 == "," || $0.isWhitespace }) ?? [] {
                    #expect(read(old) == read(option), "\(old) is \(option)")
                    seen.insert(old)
                }
            }
        }
        #expect(seen.isSuperset(of: ["retention-archive", "backup-host", "db-socket-path"]))
        for name: Substring in ["retention-archive", "db2-path", "no-archive-check", "reset-repo1-path"] {
            #expect(read(name) == nil, "\(name)")
        }
        #expect(read("db-timeout") == "db-timeout")
    }

    @Test func aStoredDeprecatedOptionDoesNotReachPgBackRest() throws {
        let place = try TemporaryDirectory("options")
        let instance = PostgresInstance(
            dataDirectory: place.file("data"), binDirectory: place.path, runtimeDirectory: place.path,
            socketDirectory: place.path, port: 1, listenAddresses: "", clusterName: "main", adminRole: "admin"
        )
        var repository = BackupRepository(location: "/backups", stanza: "main")
        repository.options = [.init("compress-level", "1"), .init("retention-archive", "1")]
        try PgBackRest(instance, stanza: "").write(
            BackupPolicy(repository: repository, schedule: BackupSchedule()))
        let text = try place.read("pgbackrest/pgbackrest.conf")
        #expect(text.contains("compress-level=1") && !text.contains("retention-archive"))
    }
}
