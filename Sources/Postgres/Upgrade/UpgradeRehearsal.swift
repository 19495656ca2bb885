internal import Platform
internal import Supervision

/// Tests a major upgrade by running `pg_upgrade --link`, with all its checks, on a copy of the schema without
/// rows. The test also predicts the duration of the real upgrade, because in link mode that duration depends
/// on the schema and not on the amount of data.
struct UpgradeRehearsal {
    let instance: PostgresInstance
    let source: OldClusterProperties
    /// The temporary cluster of the new version that is the target of the test. It must be empty, and its
    /// server must be stopped.
    let new: ScratchCluster

    func run(_ report: inout UpgradeCheckReport) throws {
        let old = try ScratchCluster("old", beside: instance, programs: instance.binDirectory, like: source)
        report.findings += try copySchema(to: old)
        let began = BootClock.now()
        switch try new.upgrade(from: old.instance.dataDirectory, of: instance) {
        case .failed(let failure):
            return report.findings.append(
                DiagnosticFinding(.alarm, "rehearsal", "pg_upgrade fails: \(failure)"))
        case .succeeded(let output):
            let notes = UpgradeNotes(instance, major: new.instance.version.major, isRehearsal: true)
            report.findings += try output.keep(in: notes).map {
                DiagnosticFinding(
                    .warning, "pg_upgrade", "pg_upgrade says: \($0)",
                    remedy:
                        "deal with this warning after the upgrade. `matriarch status` then shows what is "
                        + "left to do"
                )
            }
        }
        let converted = BootClock.now()
        // Also measure how long it takes to pack the catalogs for the standbys. The copy has no rows, so
        // nearly all its files are catalogs. That time is counted twice, because a standby needs about as
        // long to unpack them.
        let archive = UpgradeCheck(instance).place.directory + "/catalogs.tar.gz"
        try CatalogArchive.tar(["."], in: new.instance.dataDirectory, to: archive)
        report.seconds = Double((began.elapsed + converted.elapsed).milliseconds) / 1000
    }

    /// Creates the schema `matriarch` and its function in the temporary cluster `old`, before the dump is
    /// loaded. The dump usually omits that schema, but a user's view may depend on it. `template0` gets the
    /// schema too, because the dump creates its databases from `template0`.
    private func createFunctions(in old: ScratchCluster, by session: Connection) throws {
        let deadline = Deadline.after(OldClusterProperties.queryTimeout)
        _ = try session.query("alter database template0 allow_connections true", until: deadline)
        for database in ["template0", "template1", "postgres"] {
            _ = try Connection.open(old.parameters, inOneOf: [database], until: deadline)
                .command(ApplicationFunctions.creation, until: deadline)
        }
        _ = try session.query("alter database template0 allow_connections false", until: deadline)
    }

    /// Copies the schema of all databases into the temporary cluster `old`, and returns a warning if some
    /// statements failed. Tablespaces, subscriptions and role passwords are omitted, so that the copy uses no
    /// real directory, connects to no publisher, and holds no role's password.
    private func copySchema(to old: ScratchCluster) throws -> [DiagnosticFinding] {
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
            "role \"\(source.bootstrapSuperuserName)\" already exists", "schema \"matriarch\" already exists",
            "function \"wait_for_lsn\" already exists with same argument types",
        ]
        let errors = said.split(separator: "\n").compactMap { $0.firstMatch(of: #/: ERROR:  (.*)/#)?.1 }
            .filter { !expected.contains(String($0)) }
        guard let first = errors.first else { return [] }
        let text =
            "the upgrade was tested on an incomplete copy of the schema: \(errors.count) statements "
            + "failed; the first "
            + "error was: \(first)"
        return [DiagnosticFinding(.warning, "rehearsal", text)]
    }
}
