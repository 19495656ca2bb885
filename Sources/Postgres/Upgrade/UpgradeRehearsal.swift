internal import Platform
internal import Supervision

/// Runs `pg_upgrade --link`, with all its checks, on a copy of the schema. With links its time depends on the
/// schema, and not on the rows.
struct UpgradeRehearsal {
    let instance: PostgresInstance
    let source: UpgradeSource
    /// Empty and stopped.
    let new: ScratchCluster

    private var place: String { ScratchCluster.place(beside: instance) }

    func run(_ report: inout UpgradeReport) throws {
        let old = try ScratchCluster("old", beside: instance, programs: instance.binDirectory, like: source)
        report.findings += try copySchema(to: old)
        let began = BootClock.now()
        let (isSuccess, said) = try new.attempt(
            "pg_upgrade",
            [
                "--link", "--jobs=2", "--username=\(source.firstRole)",
                "--socketdir=\(new.instance.socketDirectory)",
                "--old-bindir=\(old.instance.binDirectory)", "--old-datadir=\(old.instance.dataDirectory)",
                "--new-bindir=\(new.instance.binDirectory)", "--new-datadir=\(new.instance.dataDirectory)",
            ])
        guard isSuccess else { return report.findings.append(try failure(said)) }
        report.seconds = Double((BootClock.now() - began) / 1_000_000) / 1000
    }

    /// Leaves out what would reach beyond the copy: tablespaces, subscriptions and passwords.
    private func copySchema(to old: ScratchCluster) throws -> [Finding] {
        let dump = place + "/schema.sql"
        let database = try instance.openSession(until: Deadline.after(.seconds(5))).database
        try old.run(
            "pg_dumpall",
            [
                "--schema-only", "--no-tablespaces", "--no-subscriptions", "--no-role-passwords", "--no-sync",
                "--no-password", "--lock-wait-timeout=10s", "--file=\(dump)", "--database=\(database)",
                "--dbname=\(Self.connection(instance.localParameters))",
            ])
        let said = try old.running { _ in
            try old.run(
                "psql", ["-X", "-q", "--output=/dev/null", "--file=\(dump)", Self.connection(old.parameters)])
        }
        let errors = said.split(separator: "\n").compactMap { $0.firstMatch(of: #/: ERROR:  (.*)/#)?.1 }
            .filter { $0 != "role \"\(source.firstRole)\" already exists" }
        guard let first = errors.first else { return [] }
        let text =
            "the rehearsal lacks a part of the schema: \(errors.count) statements failed, first: \(first)"
        return [Finding(.warning, "rehearsal", text)]
    }

    private static func connection(_ parameters: [String: String]) -> String {
        parameters.map { "\($0)=\($1.asSettingValue)" }.sorted().joined(separator: " ")
    }

    /// What `pg_upgrade` said after its last step that went well, and the files that it points to. Those are
    /// gone when the operator reads this.
    private func failure(_ said: String) throws -> Finding {
        let lines = said.split(separator: "\n").reversed().prefix { !$0.hasSuffix(" ok") }.reversed()
        var text = lines.filter { $0 != "Failure, exiting" }.joined(separator: " ")
        for match in text.matches(of: #/[^\s"]+\.(?:txt|log)/#) {
            let path = match.0.hasPrefix("/") ? String(match.0) : "\(place)/\(match.0)"
            guard Files.exists(path) else { continue }
            let content = try Files.readText(path, limit: 64 << 20).split(separator: "\n")
            let shown = path.hasSuffix(".txt") ? content.prefix(20) : content.suffix(8)
            text = text.replacing(match.0, with: "[\(shown.joined(separator: "; "))]")
        }
        let words = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        return Finding(.alarm, "rehearsal", "pg_upgrade fails: \(words)")
    }
}
