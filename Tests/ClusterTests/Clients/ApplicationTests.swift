import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "An application", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster,
        .requiresTools("python3"))
    struct ApplicationTests {
        /// Writes until its connection is lost, connects again by the same URL, and goes on; tells what was
        /// acknowledged. Its first argument is the URL.
        private static let program = """
            import psycopg, sys

            acknowledged, losses, connection = [], [], None
            while len(losses) == 0 or acknowledged[-1] < losses[-1][0] + 100:
                number = acknowledged[-1] + 1 if acknowledged else 1
                number = max(number, losses[-1][0] + 1 if losses else 0)
                try:
                    connection = connection or psycopg.connect(sys.argv[1], connect_timeout=30)
                    with connection.transaction(), connection.cursor() as cursor:
                        cursor.execute("insert into notes values (%s)", (number,))
                    acknowledged.append(number)
                    if number == 100:
                        open(sys.argv[2], "w").close()
                except psycopg.Error as error:
                    losses.append((number, error.sqlstate))
                    connection = None
            print(*acknowledged)
            """

        @Test("libpq finds the primary among the members' own ports, and `matriarch connect` through ours")
        func libpq() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let home = cluster.others(than: primary)[0]
                let question = "select inet_server_port(), pg_is_in_recovery()"
                let hosts = cluster.databaseEndpoints.map(\.address).joined(separator: ",")
                for (wanted, answer) in [("read-write", "5433|f"), ("standby", "5433|t")] {
                    let place = "host=\(hosts) port=5433 user=postgres target_session_attrs=\(wanted)"
                    let told = try Tool.attempt(
                        ["psql", place, "-Atc", question],
                        environment: ["PGPASSWORD": primary.entrance.password])
                    #expect(told.output == answer + "\n", "\(wanted): \(told.error)")
                }
                // What leads elsewhere in the caller's environment does not count.
                let script =
                    #"exec env PGHOST=/nowhere PGHOSTADDR=192.0.2.1 PGPORT=1 "$0" connect "$1" "$2" "#
                    + #"-- -Atc "select pg_is_in_recovery()""#
                let told = try home.run(["sh", "-c", script, cluster.programs["matriarch"]])
                #expect(told.output == "f\n", "\(told.error)")
                let readers = try home.command("url", "--readonly", "--region", "here").output
                #expect(readers.contains(":5434,"), "\(readers)")
                #expect(try home.command("url", "--region", "mars").status == 1)
            }
        }

        @Test("The URLs of `url --host` and `attach --host` have that one name, and lead to the primary")
        func oneHost() throws {
            try Arena.trial { cluster, _ in
                let home = cluster.others(than: try cluster.primary())[0]
                let attached = try home.order("attach", "one_host", "--host", "localhost").output
                let urls = [
                    attached.dropFirst("DATABASE_URL=".count),
                    try home.order(
                        "url", "--host", "localhost"
                    ).output[...],
                ]
                for url in urls.map({ String($0.dropLast()) }) {
                    #expect(url.contains("@localhost:5432/"), "\(url)")
                    let told = try home.run([
                        "env", "PGPASSWORD=\(home.entrance.password)", "sh", "-c",
                        #"exec psql "$0" -XAtc "select pg_is_in_recovery()""#, url,
                    ])
                    #expect(told.output == "f\n", "\(told.error)")
                }
                try home.value("drop database one_host", "drop role one_host", at: home.entrance)
            }
        }

        @Test("Readers get their own node's standby, another while that is behind, and the primary last")
        func readers() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let standbys = cluster.others(than: primary)
                let endpoint = standbys[0].readers
                func untilReadsGo(to node: ClusterNode) throws {
                    try cluster.until("reads go to \(node.name)", within: Arena.timeout) {
                        let session = try? Session(endpoint, within: .seconds(5))
                        let place = try? session?.value("show unix_socket_directories")
                        return place?.hasPrefix(node.runtimeDirectory) == true
                    }
                }
                try untilReadsGo(to: standbys[0])
                let sessions = try standbys.map { try Session($0.database, within: .seconds(10)) }
                do {
                    defer {
                        for session in sessions { _ = try? session.run("select pg_wal_replay_resume()") }
                    }
                    for (session, next) in zip(sessions, [standbys[1], primary]) {
                        try session.run("select pg_wal_replay_pause()")
                        try Session(primary.database, within: .seconds(10)).run(
                            "select pg_logical_emit_message(true, 'lag', repeat('x', 1000000)) "
                                + "from generate_series(1, 24)", within: Arena.timeout)
                        try untilReadsGo(to: next)
                    }
                }
                try untilReadsGo(to: standbys[0])
            }
        }

        @Test(
            "psycopg connects by the URL that we print, and loses its session but nothing that it was told",
            .tags(.clients))
        func psycopg() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let home = cluster.others(than: old)[0]
                let session = try Session(old.entrance, within: .seconds(10))
                try session.run("create table notes (number int primary key)")
                let url = try home.command("url").output.split(separator: "\n").joined()
                let directory = try TemporaryDirectory("application", owner: "postgres")
                let file = try directory.write(Self.program, to: "application.py")
                let words = ["env", "PGPASSWORD=\(old.entrance.password)", "/usr/bin/python3", file, url]
                let sign = directory.file("writes")
                let end = Mutex<Result<Tool.Outcome, any Error>?>(nil)
                let application = try Thread.start(name: "application") {
                    let outcome = Result { try home.run(words + [sign], within: .seconds(180)) }
                    end.withLock { $0 = outcome }
                }
                try cluster.until("the application writes", within: Arena.timeout) { Files.exists(sign) }
                try old.losePower()
                application.join()
                let outcome = try #require(try end.withLock { $0 }?.get())
                #expect(outcome.status == 0, "\(outcome.error)")
                let told = Set(outcome.output.split(whereSeparator: \.isWhitespace).map(String.init))
                let new = try Session(try cluster.primary().entrance, within: .seconds(10))
                let there = Set(try new.run("select number from notes").compactMap { $0[0] })
                #expect(told.count > 200 && told.isSubset(of: there))
                try new.run("drop table notes")
                try old.returnPower()
            }
        }
    }
}
