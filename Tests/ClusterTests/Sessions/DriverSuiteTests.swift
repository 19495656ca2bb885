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

        /// On a cluster of its own, since the tests leave roles and databases behind.
        ///
        /// - Parameter mode: of `proxy_sessions`; nil for port 5433.
        /// - Returns: the number of switchovers during the run.
        @discardableResult
        private func run(_ driver: String, into result: String, with mode: String?, isMoving: Bool = false)
            throws -> Int
        {
            let cluster = try Arena.makeCluster(
                lease: Arena.longLease, settings: ["proxy_sessions": mode ?? "close"])
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            let way = mode == nil ? primary.database : standbys[0].entrance
            let environment = [
                "PGHOST=\(way.address)", "PGPORT=\(way.port)", "PGUSER=\(way.user)",
                "PGPASSWORD=\(way.password)",
                "PGDATABASE=postgres",
            ]
            let isOver = SharedValue(!isMoving)
            let switching = try Beside {
                var count = 0
                while !isOver.value {
                    try primary.order("switchover")
                    count += 1
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                    pause(.seconds(Int.random(in: 2...6)))
                }
                return count
            }
            let ran = Result {
                try Self.suites(["run", Self.room, driver, result], environment: environment)
            }
            isOver.value = true
            let switchovers = try switching.value()
            _ = try ran.get()
            return switchovers
        }

        @Test func asyncpg() throws { try expectResults(of: "asyncpg") }
        @Test func psycopg() throws { try expectResults(of: "psycopg") }

        /// Port 5432 gives the results of 5433, and through switchovers those or a clean 57P01.
        private func expectResults(of driver: String) throws {
            let directory = try TemporaryDirectory("suites")
            let direct = directory.file("direct")
            try run(driver, into: direct, with: nil)
            for (mode, isMoving) in [("keep", false), ("keep", true), ("close", false), ("close", true)] {
                let name = isMoving ? "\(mode), moving" : mode
                let switchovers = try run(driver, into: directory.file(name), with: mode, isMoving: isMoving)
                let told = try Self.suites(
                    ["compare", direct, directory.file(name)] + (isMoving ? [mode, "\(switchovers)"] : []))
                print("\(driver), \(name), \(switchovers) switchovers: \(told)")
            }
        }
    }
}
