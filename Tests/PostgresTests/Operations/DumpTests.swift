import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Dumps restore as on plain Postgres, although databases inherit the schema `matriarch`.
@Suite(.serialized) struct DumpTests {
    private static let call = "select matriarch.wait_for_lsn('0/0')"

    @Test(.requiresPostgres) func aDumpRestoresIntoAnotherNewDatabase() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create role app login")
                for name in ["one", "two", "three"] { try a.sql("create database \(name) owner app") }
                try a.run(
                    "set role app; create table t as select 7; create view v as \(Self.call)", in: "one")
                try a.dump("one")
                try a.tool("psql", ["-X", "-v", "ON_ERROR_STOP=1", "--file=\(a.dumpFile)"], in: "two")
                try a.dump("one", ["--format=custom"])
                for options in [[], ["--clean"]] {
                    try a.restore(into: "three", ["--role=app", "--no-owner"] + options)
                }
                for name in ["two", "three"] {
                    #expect(try a.run("set role app; table t", in: name) == "7")
                    #expect(try a.run("set role app; table v", in: name) == "t")
                }
                let all = try a.postgres.run(
                    "pg_dumpall", ["--dbname=\(a.postgres.localParameters.asConnectionString)"],
                    timeout: .seconds(60))
                #expect(all.contains("CREATE VIEW") && !all.contains("SCHEMA matriarch"))
            }
        }
    }

    @Test(.requiresPostgres) func theDatabasesOfAnEarlierReleaseAreRepaired() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try FunctionMaintenance.exposeForUpgrade(a.postgres)
                try a.sql("create role reader")
                for name in ["plain", "granted", "shared", "changed"] { try a.sql("create database \(name)") }
                try a.run("create view v as \(Self.call)", in: "plain")
                try a.run("grant usage on schema matriarch to reader", in: "granted")
                try a.run("create table matriarch.mine as select 7", in: "shared")
                try a.run("alter function matriarch.wait_for_lsn set work_mem = '7MB'", in: "changed")
                #expect(try a.dump("plain").contains("CREATE SCHEMA matriarch"))
                try a.completeUpkeep()

                try a.sql("create database later")
                for name in ["postgres", "template1", "later"] {
                    #expect(try !a.dump(name).contains("SCHEMA matriarch"), "\(name)")
                }
                try a.dump("plain", ["--format=custom"])
                try a.restore(into: "later")
                #expect(try a.run("table v", in: "later") == "t")
                let grants = try a.dump("granted").split(separator: "\n").filter { !$0.hasPrefix("--") }
                #expect(
                    grants.filter { $0.contains("matriarch") } == [
                        "GRANT USAGE ON SCHEMA matriarch TO reader;"
                    ])
                try a.run("drop owned by reader; drop role reader", in: "granted")
                #expect(try !a.dump("granted").contains("matriarch"))
                #expect(try a.dump("shared").contains("CREATE SCHEMA matriarch"))
                #expect(try a.dump("changed").contains("7MB"))

                // A dump must be able to restore a table that is put into the schema afterwards.
                try a.run("create table matriarch.mine as select 7", in: "plain")
                try a.completeUpkeep()
                try a.dump("plain", ["--format=custom"])
                try a.sql("create database bare template template0")
                try a.restore(into: "bare")
                #expect(try a.run("table matriarch.mine", in: "bare") == "7")
            }
        }
    }

    @Test(.requiresPostgres) func aDatabaseFromTemplate0TakesOldAndNewDumpsAndHasTheFunction() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create role app")
                try a.sql("create table t as select 7")
                for name in ["old", "new"] {
                    try a.sql("create database \(name) owner app template template0")
                }
                try a.completeUpkeep()
                let options = ["--role=app", "--no-owner", "--no-acl"]
                try a.dump("postgres", ["--format=custom"])
                try a.restore(into: "new", options)
                try FunctionMaintenance.exposeForUpgrade(a.postgres)
                try a.dump("postgres", ["--format=custom"])
                try a.restore(into: "old", options)
                try a.completeUpkeep()
                for name in ["old", "new"] {
                    #expect(try a.run("set role app; \(Self.call)", in: name) == "t")
                    #expect(try !a.dump(name).contains("matriarch"), "\(name)")
                    try a.run("drop owned by app", in: name)
                    #expect(try a.run(Self.call, in: name) == "t")
                }
            }
        }
    }

    @Test(.requiresPostgres) func theRecipesOfTheManualWork() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                for name in ["source", "new"] { try a.sql("create database \(name)") }
                try a.sql("create database bare template template0")
                try a.run("create view v as \(Self.call)", in: "source")

                try a.shell(try Self.block(under: "Views that call", in: "databases"), target: "bare")
                try a.dump("source", ["--format=custom"])
                try a.restore(into: "bare")
                #expect(try a.run("table v", in: "bare") == "t")

                try a.run(try Self.block(under: "The function `wait_for_lsn`", in: "move-out"), in: "source")
                #expect(try a.dump("source").contains("CREATE SCHEMA matriarch"))

                let recipe = try Self.block(under: "Dumps that contain the schema", in: "databases")
                try a.shell(#"pg_dump -Fc -f old.dump "$source"; "# + recipe, target: "new")
                #expect(try a.run("table v", in: "new") == "t")
            }
        }
    }

    /// The first code block under a heading of the manual.
    private static func block(under heading: String, in page: String) throws -> String {
        let text = try Files.readText("\(SourceTree.root)/docs/operate/\(page).md")
        let section = text[try #require(text.firstRange(of: "# " + heading)).upperBound...]
        return String(section.split(separator: "```")[1].drop { $0 != "\n" })
    }
}

extension Instance {
    /// Runs commands in which `$source` and `$target` stand for two databases.
    fileprivate func shell(_ commands: String, target: String) throws {
        let places = ["source", target].map {
            postgres.localParameters.merging(["dbname": $0]) { $1 }.asConnectionString
        }
        let script = #"PATH="$0:$PATH" source="$1" target="$2"; cd "$3/.."; "# + commands
        let outcome = try ChildProcess.run(
            "/bin/sh", ["-ec", script, postgres.binDirectory] + places + [postgres.dataDirectory],
            until: .after(.seconds(60)))
        #expect(outcome.exit.isSuccess, "\(outcome)")
    }

    fileprivate var dumpFile: String { postgres.dataDirectory + ".dump" }

    @discardableResult
    fileprivate func run(_ statements: String, in database: String) throws -> String? {
        try open(["dbname": database]).command(statements, until: .after(.seconds(30))).value
    }

    fileprivate func tool(_ name: String, _ arguments: [String], in database: String) throws {
        let target = postgres.localParameters.merging(["dbname": database]) { $1 }
        _ = try postgres.run(
            name, ["--dbname=\(target.asConnectionString)"] + arguments, timeout: .seconds(60))
    }

    /// Writes `dumpFile`, and returns its text without the name of the agent's role.
    @discardableResult
    fileprivate func dump(_ database: String, _ options: [String] = []) throws -> String {
        try tool("pg_dump", ["--file=\(dumpFile)"] + options, in: database)
        return options.isEmpty
            ? try Files.readText(dumpFile).replacing(Self.credentials.adminRole, with: "") : ""
    }

    fileprivate func restore(into database: String, _ options: [String] = []) throws {
        try tool("pg_restore", options + ["--single-transaction", dumpFile], in: database)
    }

    /// On a busy machine one round may not reach all databases.
    fileprivate func completeUpkeep() throws {
        var upkeep = FunctionMaintenance(instance: postgres)
        let count = try #require(try sql("select count(*) from pg_database").flatMap { Int($0) })
        for _ in 0..<count { upkeep.round() }
    }
}
