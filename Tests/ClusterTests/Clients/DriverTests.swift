import Lab
import Platform
import TestSupport
import Testing

/// A row of the table in docs/operate/connect.md, and the program of Tests/Drivers that writes through it.
private struct Driver {
    let name: String
    let format: String
    let command: String
    var environment: [String] = []
    /// It goes on to the next host of the URL when the first does not answer.
    var skipsLostHost = false

    private static let python = "/usr/bin/python3 writer.py"
    static let all = [
        Driver(name: "psql", format: "libpq", command: "sh writer.sh", skipsLostHost: true),
        Driver(name: "psycopg2", format: "libpq", command: python, skipsLostHost: true),
        Driver(name: "psycopg3", format: "libpq", command: python),
        Driver(name: "ruby", format: "libpq", command: "ruby writer.rb"),
        Driver(name: "pgx", format: "libpq", command: "./writer"),
        Driver(name: "sqlalchemy", format: "single", command: python),
        Driver(name: "django", format: "single", command: python),
        Driver(name: "asyncpg", format: "single", command: python),
        Driver(name: "node", format: "single", command: "node writer.js"),
        Driver(name: "uri", format: "single", command: "ruby writer.rb"),
        // lib/pq demands TLS unless it is told otherwise, and this cluster has none.
        Driver(name: "pq", format: "single", command: "./writer", environment: ["PGSSLMODE=disable"]),
        Driver(
            name: "jdbc", format: "jdbc",
            command: "java -XX:-UsePerfData -cp /usr/share/java/postgresql.jar Writer.java",
            skipsLostHost: true),
    ]

    /// The usual pools of the drivers that have none of their own.
    static let pools = [
        Driver(name: "psycopg2_pool", format: "libpq", command: python),
        Driver(name: "psycopg3_pool", format: "libpq", command: python),
        Driver(name: "activerecord", format: "single", command: "ruby pool_writer.rb"),
        Driver(name: "hikari", format: "jdbc", command: "java -XX:-UsePerfData -cp \(jars) PoolWriter.java"),
    ]
    private static let jars = ["postgresql", "HikariCP", "slf4j-api", "slf4j-nop"]
        .map { "/usr/share/java/\($0).jar" }.joined(separator: ":")
}

/// A user and a database from `matriarch attach`, with the table that the drivers write to.
private struct Application {
    let name: String
    let format: String
    let url: String

    init(_ name: String, format: String, attachedOn node: ClusterNode) throws {
        (self.name, self.format) = ("\(name)_\(format)", format)
        let told = try node.order("attach", self.name, "--format", format)
        url = String(try #require(told.output.wholeMatch(of: #/DATABASE_URL=(.+)\n/#)).1)
        #expect(told.error.contains("--format"), "attach names the other formats")
        try session(on: node).run(
            "create table notes (driver text, number int); grant all on notes to \(self.name)",
            within: Arena.timeout)
    }

    func session(on node: ClusterNode) throws -> Session {
        var endpoint = node.entrance
        endpoint.database = name
        return try Session(endpoint, within: Arena.timeout)
    }
}

/// A driver's program, running on a node. It ends with that node's network namespace.
private struct RunningDriver {
    let driver: Driver
    let application: Application
    private let directory: TemporaryDirectory
    private var label: String { "\(application.name).\(driver.name)" }

    /// - Parameter readPort: for the driver that edits its URL.
    init(
        _ driver: Driver, _ application: Application, on node: ClusterNode, in directory: TemporaryDirectory,
        readPort: Int = 5433
    )
        throws
    {
        (self.driver, self.application, self.directory) = (driver, application, directory)
        let script =
            "cd \(directory.path) && setsid --fork timeout 900 \(driver.command) \(driver.name) "
            + ">\(label).out 2>\(label).err"
        let environment =
            ["env", "HOME=\(directory.path)", "DATABASE_URL=\(application.url)", "READ_PORT=\(readPort)"]
            + driver.environment
        let started = try node.run(environment + ["sh", "-c", script])
        try #require(started.status == 0, "\(label): \(started.error)")
    }

    /// The rows whose commit was acknowledged. The last line may be incomplete, and does not count.
    func acknowledged() throws -> [String] {
        try directory.read("\(label).out").split(separator: "\n", omittingEmptySubsequences: false)
            .dropLast().map(String.init)
    }

    func errors() throws -> String { try directory.read("\(label).err") }
    func report() throws -> String { "\(label): \(try errors().suffix(400))" }
}

extension RealPostgres {
    @Suite(
        "Drivers", .tags(.clients), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster,
        .enabled(if: SourceTree.exists(built + "/writer"), "needs the drivers; run: scripts/drivers"))
    struct DriverTests {
        @Test("Each driver takes its URL, and loses no acknowledged row in a switchover and a failover")
        func switchoverAndFailover() throws {
            let directory = try TemporaryDirectory("drivers", owner: "postgres")
            try Tool.run(["cp", "-r", SourceTree.root + "/Tests/Drivers/.", built + "/.", directory.path])
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) { cluster, _ in
                let first = try cluster.primary()
                let (home, doomed) = (cluster.others(than: first)[0], cluster.others(than: first)[1])
                func start(_ drivers: [Driver], _ applications: [Application]) throws -> [RunningDriver] {
                    try applications.flatMap { application in
                        try drivers.filter { $0.format == application.format }
                            .map { try RunningDriver($0, application, on: home, in: directory) }
                    }
                }
                let near = try ["libpq", "single", "jdbc"].map {
                    try Application("near", format: $0, attachedOn: home)
                }
                // The first host in these URLs is the machine that will be lost.
                let far = try ["libpq", "jdbc"].map { try Application("far", format: $0, attachedOn: doomed) }
                var running = try start(Driver.all, near)
                try untilAllWrite(running, "at first", cluster)

                try first.order("switchover", "--to", doomed.name)
                try untilAllWrite(running, "after the switchover", cluster)
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try cluster.until(.counted(2), within: Arena.timeout)
                try #require(try cluster.primary().name == doomed.name)

                try doomed.losePower()
                let isReplaced = Condition("another member is primary") {
                    $0.writable && $0.primary != doomed.name
                }
                try cluster.until(isReplaced, seenBy: [home], within: Arena.timeout)
                running += try start(Driver.all.filter(\.skipsLostHost), far)
                try untilAllWrite(running, "after the failover", cluster)
                for writer in running { try expectNothingLost(by: writer, on: home) }
            }
        }

        @Test(
            "With kept sessions no driver has an error in twenty switchovers and a rolling restart",
            .tags(.sessions))
        func keptSessions() throws {
            let directory = try TemporaryDirectory("drivers", owner: "postgres")
            try Tool.run(["cp", "-r", SourceTree.root + "/Tests/Drivers/.", built + "/.", directory.path])
            try SessionStage.run { stage in
                let (cluster, home) = (stage.cluster, stage.cluster.nodes[0])
                let running = try ["libpq", "single", "jdbc"].flatMap { format in
                    let application = try Application("kept", format: format, attachedOn: home)
                    // Sessions on 5433 pass no proxy.
                    return try (Driver.all + Driver.pools).filter { $0.format == format }
                        .map { try RunningDriver($0, application, on: home, in: directory, readPort: 5432) }
                }
                try PgBench.prepare(home.entrance, scale: 1)
                let isOver = Published(false)
                defer { isOver.value = true }
                let load = try Beside {
                    while !isOver.value {
                        _ = try PgBench.run(
                            home.entrance, ["-M", "prepared", "-R", "50"], clients: 4, for: .seconds(10))
                    }
                }
                for round in 1...20 {
                    try untilAllWrite(running, "before switchover \(round)", cluster)
                    try stage.switchOver()
                }
                try home.order("restart", "--rolling", within: Arena.timeout * 2)
                try untilAllWrite(running, "after the restart", cluster)
                isOver.value = true
                try load.value()
                for writer in running {
                    #expect(try writer.errors().isEmpty, "\(writer.driver.name)")
                    try expectNothingLost(by: writer, on: home)
                }
                // A pool may replace an ended session without an error.
                #expect(try stage.metric("matriarch_proxy_unmoved_total") == 0)
            }
        }

        /// Waits until each driver has had rows acknowledged that it sent from now on.
        private func untilAllWrite(_ running: [RunningDriver], _ when: String, _ cluster: Cluster) throws {
            var waiting = try running.map { (writer: $0, goal: try $0.acknowledged().count + 2) }
            do {
                try cluster.until("all drivers write \(when)", within: Arena.timeout) {
                    waiting = try waiting.filter { try $0.writer.acknowledged().count < $0.goal }
                    return waiting.isEmpty
                }
            } catch {
                for (writer, _) in waiting { Issue.record("no write \(when) by \(try writer.report())") }
                throw error
            }
        }

        private func expectNothingLost(by writer: RunningDriver, on node: ClusterNode) throws {
            let acknowledged = Set(try writer.acknowledged())
            let rows = try writer.application.session(on: node)
                .run("select number from notes where driver = '\(writer.driver.name)'")
            let lost = acknowledged.subtracting(rows.compactMap { $0[0] })
            #expect(lost.isEmpty, "\(writer.driver.name) in \(writer.application.name)")
        }
    }
}

/// Where scripts/drivers puts node-postgres and the Go writer.
private let built = SourceTree.root + "/.build/drivers"
