internal import Platform
internal import Supervision

/// Runs `pg_upgrade --link`, with all its checks, on a copy of the schema. With links its time depends on the
/// schema, and not on the rows.
struct UpgradeRehearsal {
    let instance: PostgresInstance
    let source: UpgradeSource
    /// Empty and stopped.
    let new: ScratchCluster

    func run(_ report: inout UpgradeReport) throws {
        let old = try ScratchCluster("old", beside: instance, programs: instance.binDirectory, like: source)
        report.findings += try copySchema(to: old)
        let began = BootClock.now()
        switch try new.upgrade(from: old.instance.dataDirectory, of: instance) {
        case .failed(let failure):
            return report.findings.append(Finding(.alarm, "rehearsal", "pg_upgrade fails: \(failure)"))
        case .succeeded(let output):
            let notes = UpgradeNotes(instance, major: new.instance.version.major, isRehearsal: true)
            report.findings += try output.keep(in: notes).map {
                Finding(
                    .warning, "pg_upgrade", "pg_upgrade says: \($0)",
                    remedy:
                        "deal with this warning after the upgrade. `matriarch status` then shows what is "
                        + "left to do"
                )
            }
        }
        let converted = BootClock.now()
        // With no rows, nearly all files are catalogs. A standby needs about as long again to unpack them.
        let archive = UpgradeCheck(instance).place.directory + "/catalogs.tar.gz"
        try CatalogArchive.tar(["."], in: new.instance.dataDirectory, to: archive)
        report.seconds = Double((began.elapsed + converted.elapsed).milliseconds) / 1000
    }

    /// The dump usually lacks the schema `matriarch`, but a view may need it. The dump creates its databases
    /// from `template0`.
    private func createFunctions(in old: ScratchCluster, by session: Connection) throws {
        let deadline = Deadline.after(UpgradeSource.queryTimeout)
        _ = try session.query("alter database template0 allow_connections true", until: deadline)
        for database in ["template0", "template1", "postgres"] {
            _ = try Connection.open(old.parameters, inOneOf: [database], until: deadline)
                .command(ApplicationFunctions.creation, until: deadline)
        }
        _ = try session.query("alter database template0 allow_connections false", until: deadline)
    }

    /// Leaves out what would reach beyond the copy: tablespaces, subscriptions and passwords.
    private func copySchema(to old: ScratchCluster) throws -> [Finding] {
        let dump = UpgradeCheck(instance).place.directory + "/schema.sql"
        let database = try instance.openSession(until: .after(.seconds(5))).database
        try old.run(
            "pg_dumpall",
            [
                "--schema-only", "--no-tablespaces", "--no-subscriptions", "--no-role-passwords", "--no-sync",
                "--no-password", "--lock-wait-timeout=10s", "--file=\(dump)", "--database=\(database)",
                "--dbname=\(instance.localParameters.asConnectionString)",
            ])
        var loader = old.parameters
        loader["options"] = SessionOptions.ofDumpLoader(on: instance.version)
        let said = try old.running { session in
            try createFunctions(in: old, by: session)
            return try old.run(
                "psql", ["-X", "-q", "--output=/dev/null", "--file=\(dump)", loader.asConnectionString])
        }
        let expected = [
            "role \"\(source.firstRole)\" already exists", "schema \"matriarch\" already exists",
            "function \"wait_for_lsn\" already exists with same argument types",
        ]
        let errors = said.split(separator: "\n").compactMap { $0.firstMatch(of: #/: ERROR:  (.*)/#)?.1 }
            .filter { !expected.contains(String($0)) }
        guard let first = errors.first else { return [] }
        let text =
            "the upgrade was tested on an incomplete copy of the schema: \(errors.count) statements "
            + "failed; the first "
            + "error was: \(first)"
        return [Finding(.warning, "rehearsal", text)]
    }
}
