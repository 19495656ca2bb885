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

    /// The driver's name in the advice that `attach` prints about lost hosts.
    var title: String {
        let titles = [
            "psycopg2": "psycopg", "psycopg3": "psycopg", "ruby": "Ruby", "uri": "Ruby", "jdbc": "Java",
            "sqlalchemy": "SQLAlchemy", "django": "Django", "pq": "lib/pq",
        ]
        return titles[name] ?? name
    }

    private static let python = "/usr/bin/python3 writer.py"
    static let all = [
        Driver(name: "psql", format: "libpq", command: "sh writer.sh", skipsLostHost: true),
        Driver(name: "psycopg2", format: "libpq", command: python, skipsLostHost: true),
        Driver(name: "psycopg3", format: "libpq", command: python),
        Driver(name: "ruby", format: "libpq", command: "ruby writer.rb", skipsLostHost: true),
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
    var url: String
    /// What `attach` printed on standard error.
    private let advice: String

    init(_ name: String, format: String, attachedOn node: ClusterNode) throws {
        (self.name, self.format) = ("\(name)_\(format)", format)
        let told = try node.order("attach", self.name, "--format", format)
        url = String(try #require(told.output.wholeMatch(of: #/DATABASE_URL=(.+)\n/#)).1)
        advice = told.error
        #expect(told.error.contains("--format"), "attach names the other formats")
        try session(on: node).run(
            "create table notes (driver text, number int); grant all on notes to \(self.name)",
            within: Arena.timeout)
    }

    /// The application with the parameters that `attach` told the users of this driver to append.
    func advised(for driver: Driver) throws -> Application {
        let line = try #require(advice.split(separator: "\n").first { $0.contains(driver.title) })
        var advised = self
        advised.url += line.firstMatch(of: #/: append (\S+)/#)?.1 ?? ""
        return advised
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
        .enabled(if: SourceTree.exists(built + "/writer"), "needs the drivers; run: scripts/fetch/drivers"))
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

        /// Keepalives notice the loss if a statement was waiting, and otherwise the unacknowledged data does.
        @Test(
            "Each driver that is set up as `attach` advises notices a silent host", arguments: [false, true])
        func silentHost(whileWaiting: Bool) throws {
            let directory = try TemporaryDirectory("drivers", owner: "postgres")
            try Tool.run(["cp", "-r", SourceTree.root + "/Tests/Drivers/.", built + "/.", directory.path])
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) { cluster, _ in
                let home = try cluster.primary()
                let doomed = cluster.others(than: home)[0]
                let applications = try ["libpq", "single", "jdbc"].map {
                    try Application("silent", format: $0, attachedOn: doomed)
                }
                let running = try applications.flatMap { application in
                    try Driver.all.filter { $0.format == application.format }.map { driver in
                        var driver = driver
                        driver.environment.append("FOLLOWS_ADVICE=1")
                        return try RunningDriver(
                            driver, application.advised(for: driver), on: home, in: directory, readPort: 5432)
                    }
                }
                try untilAllWrite(running, "at first", cluster)
                let locks = try whileWaiting ? applications.map { try $0.session(on: home) } : []
                for lock in locks { try lock.run("begin; lock notes") }
                let observer = try applications[0].session(on: home)
                try cluster.until("all drivers wait for the lock", within: Arena.timeout) {
                    try !whileWaiting
                        || observer.value("select count(*) from pg_locks where not granted")
                            == "\(running.count)"
                }
                try doomed.losePower()
                for lock in locks { try lock.run("rollback") }
                try untilAllNotice(running, cluster)
                try untilAllWrite(running.filter(\.driver.skipsLostHost), "through another host", cluster)
            }
        }

        @Test("The default URL, unchanged, frees psql from a silent host, and cuts nothing on a live one")
        func defaultURL() throws {
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) { cluster, _ in
                let home = try cluster.primary()
                let doomed = cluster.others(than: home)[0]
                let application = try Application("plain", format: "libpq", attachedOn: doomed)
                let advised = try application.advised(for: Driver.all[0]).url
                let sleeper = #"exec psql "$0" -XAtc "select 1 from pg_sleep(30)""#
                let slow = try home.run(["sh", "-c", sleeper, advised])
                #expect(slow.output == "1\n", "\(slow.error)")

                // The second statement is sent only when the host is silent.
                let directory = try TemporaryDirectory("psql", owner: "postgres")
                let script = """
                    cd "$1"; (echo "insert into notes values ('psql', 1);"
                    until [ -e lost ]; do sleep 0.1; done; echo 'select 1;') | timeout 40 psql -X "$0"
                    """
                let (url, path) = (application.url, directory.path)
                let session = try Beside { try home.run(["sh", "-c", script, url, path]) }
                try cluster.until("psql has written", within: Arena.timeout) {
                    try application.session(on: home).value("select count(*) from notes") == "1"
                }
                try doomed.losePower()
                try Tool.run(["touch", path + "/lost"])
                let ended = try session.value()
                #expect(ended.status == 2 && ended.error.contains("timed out"), "\(ended.error)")
            }
        }

        /// Waits until each driver has reported an error, or has reconnected by itself and written again.
        private func untilAllNotice(_ running: [RunningDriver], _ cluster: Cluster) throws {
            let start = ContinuousClock.now
            var waiting = try running.map { (writer: $0, goal: try $0.acknowledged().count + 2) }
            defer { #expect(waiting.map(\.writer.driver.name) == []) }
            try cluster.until("all drivers notice the loss", within: .seconds(28)) {
                waiting = try waiting.filter { writer, goal in
                    if try writer.errors().isEmpty, try writer.acknowledged().count < goal { return true }
                    print("\(writer.driver.name) noticed the loss after \(ContinuousClock.now - start)")
                    return false
                }
                return waiting.isEmpty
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
                let isOver = SharedValue(false)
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

/// Where scripts/fetch/drivers puts node-postgres and the Go writer.
private let built = SourceTree.root + "/.build/drivers"
