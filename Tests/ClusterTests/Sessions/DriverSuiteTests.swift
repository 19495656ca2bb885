import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The drivers' own test suites", .tags(.driverSuites), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct DriverSuiteTests {
        private static let room = SourceTree.root + "/.build/driver-suites"

        private static func suites(_ words: [String], environment: [String] = []) throws -> String {
            let program = [room + "/python/bin/python", SourceTree.root + "/Tests/Drivers/suites.py"]
            let outcome = try Tool.attempt(["env"] + environment + program + words, within: .seconds(1500))
            #expect(outcome.status == 0, "\(words): \(outcome.output)\(outcome.error)")
            return outcome.output
        }

        @Test(
            "Port 5432 gives the results of 5433, and through switchovers those or a clean 57P01",
            arguments: ["psycopg", "asyncpg"])
        func results(of driver: String) throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            let directory = try TemporaryDirectory("suites")
            func run(_ name: String, at way: Endpoint) throws {
                let database = name.replacing(" ", with: "_")
                try primary.order("database", "create", database)
                let environment = [
                    "PGHOST=\(way.address)", "PGPORT=\(way.port)", "PGUSER=\(way.user)",
                    "PGPASSWORD=\(way.password)", "PGDATABASE=\(database)",
                    "PGINSTALLATION=\(primary.postgresBin)",
                ]
                _ = try Self.suites(
                    ["run", Self.room, driver, directory.file(name)], environment: environment)
            }
            func compare(_ name: String, _ more: String...) throws {
                let told = try Self.suites(
                    ["compare", directory.file("direct"), directory.file(name)] + more)
                print("\(driver), \(name): \(told)")
            }
            try run("direct", at: primary.database)
            for mode in ["close", "keep"] {
                try primary.order("config", "set", "proxy_sessions=\(mode)")
                try cluster.untilCheckPasses()
                try run("with \(mode)", at: standbys[0].entrance)
                try compare("with \(mode)")
                let isOver = Published(false)
                let switching = try Beside {
                    while !isOver.value {
                        try primary.order("switchover")
                        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                        pause(.seconds(Int.random(in: 2...6)))
                    }
                }
                let ran = Result { try run("moving \(mode)", at: standbys[0].entrance) }
                isOver.value = true
                try switching.value()
                try ran.get()
                try compare("moving \(mode)", "moving")
            }
        }
    }
}
