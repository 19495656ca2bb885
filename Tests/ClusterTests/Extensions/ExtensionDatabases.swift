import Lab
import Platform
import TestSupport
import Testing

/// A PostgreSQL with its extensions, as `scripts/fetch/extensions` fetches it.
struct PostgresWithExtensions {
    let major: Int
    let bin: String
    /// A node with these settings runs this PostgreSQL.
    let settings: [String: String]

    /// 15 is from Debian 12, 17 is from Debian 13, and 18 is from sid.
    static func debian(_ major: Int) throws -> Self {
        try Self(major, directory: "extensions-\(major)", bin: "usr/lib/postgresql/\(major)/bin")
    }

    /// sid's 18 accepts the schema of this minor version, but not that of Debian 13's.
    static func condaForge17() throws -> Self { try Self(17, directory: "extensions-17-conda", bin: "bin") }

    private init(_ major: Int, directory: String, bin: String) throws {
        self.major = major
        let root = "/var/cache/matriarch-test/\(directory)"
        try #require(Files.exists(root + "/complete"), "run scripts/fetch/extensions")
        self.bin = "\(root)/\(bin)"
        let pgBackRest = try #require(Machine.newestPgBackRest, "run scripts/fetch/extensions")
        settings = ["postgres_bin_directory": self.bin, "pgbackrest_program": pgBackRest]
    }

    /// Runs one of PostgreSQL's client programs against a database, and returns its output.
    @discardableResult
    func run(_ program: String, _ arguments: [String], at endpoint: Endpoint) throws -> String {
        let variables = [
            "PGHOST=\(endpoint.address)", "PGPORT=\(endpoint.port)", "PGUSER=\(endpoint.user)",
            "PGPASSWORD=\(endpoint.password)", "PGDATABASE=\(endpoint.database)",
        ]
        return try Tool.run(["env"] + variables + ["\(bin)/\(program)"] + arguments, within: .seconds(300))
    }
}

/// The databases of some `ExtensionSample`s in one cluster, and the content that they must have.
struct ExtensionDatabases {
    let cluster: Cluster
    var postgres: PostgresWithExtensions
    var samples: [ExtensionSample]
    private var batches: [Int] = []
    /// The checksum of each database's rows, as the primary computed it after the last batch.
    private var checksums: [String: String] = [:]

    private static let checksumQuery = "select md5(string_agg(items::text, ',' order by id)) from items"

    /// Creates the databases, and writes batch 1.
    init(_ samples: [ExtensionSample], in cluster: Cluster, on postgres: PostgresWithExtensions) throws {
        (self.samples, self.cluster, self.postgres) = (samples, cluster, postgres)
        if hasTimescaleDB { try preloadTimescaleDB() }
        let primary = try cluster.primary()
        for sample in samples {
            try primary.value("create database \(sample.name)")
            let session = try Session(primary.database.to(sample.name), within: Arena.timeout)
            let extensions = ["amcheck", sample.name].map { "create extension \($0)" }
            for statement in extensions + [ExtensionSample.noiseFunction] + sample.schema {
                try session.run(statement, within: Arena.timeout)
            }
        }
        try write(batch: 1)
    }

    private var hasTimescaleDB: Bool { samples.contains { $0.name == ExtensionSample.timescaleDB.name } }

    /// Telemetry is turned off by the command that loads the library, so no server ever sends a report.
    private func preloadTimescaleDB() throws {
        try cluster.primary().order(
            "config", "set", "shared_preload_libraries=timescaledb", "timescaledb.telemetry_level=off")
        try cluster.until("all members wait for a restart", within: Arena.timeout) {
            try cluster.primary().view().members.allSatisfy(\.pendingRestart)
        }
        try cluster.primary().order("restart", "--rolling", within: .seconds(300))
        try cluster.until(
            cluster.nodes.count > 2 ? cluster.bearsALoss : cluster.isWhole, within: Arena.timeout)
    }

    /// Writes a batch on the primary. All later checks expect its rows.
    mutating func write(batch: Int) throws {
        let primary = try cluster.primary()
        try writeUnexpected(batch: batch, on: primary)
        batches.append(batch)
        for sample in samples {
            checksums[sample.name] = try primary.value(
                Self.checksumQuery, at: primary.database.to(sample.name))
        }
    }

    /// Writes a batch without waiting for standbys. Later checks expect that it has been discarded.
    func writeUnexpected(batch: Int, on node: ClusterNode) throws {
        for sample in samples {
            let session = try Session(node.database.to(sample.name), within: Arena.timeout)
            for statement in ["set synchronous_commit = local"] + sample.statements(ofBatch: batch) {
                try session.run(statement, within: Arena.timeout)
            }
        }
    }

    /// Checks every member once it has replayed the primary's WAL, and then `status --check`.
    func expectIntact(on members: [ClusterNode], after step: String) throws {
        try cluster.until(.whole(members.map(\.name)), seenBy: members, within: Arena.timeout)
        let primary = try cluster.primary()
        let position = try #require(try primary.value("select pg_current_wal_insert_lsn()"))
        // The message forces a flush, and moves the position past a page header at which no record ends.
        try primary.value("select pg_logical_emit_message(true, 'test', '')")
        for node in members {
            try cluster.until("\(node.name) has replayed the WAL", within: Arena.timeout) {
                try node.value("select not pg_is_in_recovery() or pg_last_wal_replay_lsn() >= '\(position)'")
                    == "t"
            }
            try expectIntact(at: node.database, after: step)
        }
        if hasTimescaleDB { try expectScheduler(on: primary) }
        var status = ""
        let passes = try waitUntil("status --check passes after \(step)", within: Arena.timeout) {
            let outcome = try primary.command("status", "--check")
            status = outcome.output
            return outcome.status == 0
        }
        try #require(passes, "\(status)")
    }

    /// Checks the version, the rows and the indexes of one server.
    func expectIntact(at server: Endpoint, after step: String) throws {
        for sample in samples { try expectIntact(sample, at: server.to(sample.name), after: step) }
    }

    func expectIntact(_ sample: ExtensionSample, at database: Endpoint, after step: String) throws {
        let place: Comment = "\(sample.name) on \(database.node) after \(step)"
        let session = try Session(database, within: Arena.timeout)
        func rows(_ sql: String) throws -> [[String?]] { try session.run(sql, within: Arena.timeout) }
        #expect(try session.value("show server_version_num")?.prefix(2) == "\(postgres.major)", place)
        let counts = batches.map { ["\($0)", "\(ExtensionSample.rowsLeftPerBatch)"] as [String?] }
        #expect(try rows("select batch, count(*) from items group by 1 order by 1") == counts, place)
        #expect(try rows(Self.checksumQuery) == [[checksums[sample.name]]], place)
        for query in sample.queries {
            let (indexed, scanned) = try (
                result(of: query, usingIndex: true, in: session),
                result(of: query, usingIndex: false, in: session)
            )
            #expect(!scanned.isEmpty && indexed == scanned, "\(query.index) of \(place)")
        }
        if sample.name == ExtensionSample.timescaleDB.name {
            let chunks = try rows("select show_chunks('items')::oid order by 1")
            let children = "select inhrelid from pg_inherits where inhparent = 'items'::regclass order by 1"
            #expect(try chunks.count > batches.count && chunks == rows(children), place)
            #expect(try session.value("show timescaledb.telemetry_level") == "off", place)
        }
        // pg_amcheck checks tables and B-trees, and fails if it finds damage.
        try postgres.run("pg_amcheck", ["--heapallindexed"], at: database)
    }

    private func result(of query: ExtensionSample.IndexQuery, usingIndex: Bool, in session: Session) throws
        -> [[String?]]
    {
        try session.run("set jit = off; set enable_seqscan = \(!usingIndex)")
        for scan in ["indexscan", "indexonlyscan", "bitmapscan"] {
            try session.run("set enable_\(scan) = \(usingIndex)")
        }
        let plan = try session.run("explain " + query.sql).joined().compactMap { $0 }.joined(separator: "\n")
        #expect(
            plan.contains(query.index) == usingIndex && plan.contains("Seq Scan") != usingIndex, "\(plan)")
        return try session.run(query.sql, within: Arena.timeout)
    }

    /// TimescaleDB runs its jobs through one background worker in each database of the primary.
    private func expectScheduler(on primary: ClusterNode) throws {
        let query = """
            select count(*) from pg_stat_activity
            where datname = 'timescaledb' and backend_type = 'TimescaleDB Background Worker Scheduler'
            """
        try cluster.until("TimescaleDB's scheduler runs on \(primary.name)", within: Arena.timeout) {
            try primary.value(query) == "1"
        }
    }
}
