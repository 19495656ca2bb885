import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension BadInput {
    @Suite("A cluster that begins with existing data", .serialized, .requiresPostgres, .requiresCluster)
    struct AdoptTests {
        /// A stopped Postgres that was promoted before: its timeline is 2.
        private static func database(in directory: String, beside node: ClusterNode) throws {
            let machine = try Machine()
            func run(_ program: String, _ words: [String]) throws {
                try Tool.run(machine.asPostgres + ["\(machine.postgresBin)/\(program)"] + words)
            }
            let log = "\(directory).log"
            let options = "-c listen_addresses='' -c unix_socket_directories=\(node.runtimeDirectory) -p 7000"
            let start = ["-D", directory, "-w", "-l", log, "-o", options, "start"]
            try run("initdb", ["-D", directory, "-U", "postgres", "--auth=trust", "--no-sync"])
            try machine.write("", to: "\(directory)/standby.signal")
            try run("pg_ctl", start)
            try run("pg_ctl", ["-D", directory, "-w", "promote"])
            let psql = ["-h", node.runtimeDirectory, "-p", "7000", "-U", "postgres", "-c"]
            try run("psql", psql + ["create table treasure as select 42 as number"])
            try run("pg_ctl", ["-D", directory, "-w", "-m", "fast", "stop"])
        }

        @Test("It is taken over as it is, others join, and one of them takes over")
        func adopt() throws {
            let cluster = try Cluster(
                Cluster.Options(
                    nodes: 1, spares: 1, placement: .loopback, settings: ["lease_duration": "1s"]),
                programs: Programs(directory: BuiltPrograms.directory))
            let (node, spare) = (cluster.nodes[0], cluster.spares[0])
            let old = node.directory + "/treasury"
            try Self.database(in: old, beside: node)
            let done = try node.command("adopt", old, "--json")
            #expect(done.status == 0, "\(done.error)")
            #expect(done.output.contains("\"verdict\":\"accepted\""), "\(done.output)")
            #expect(done.output.contains("the whole cluster will use the rules in"), "\(done.output)")
            #expect(!Files.exists(old))
            try node.start()
            try cluster.until(cluster.isWhole, within: LoneNode.timeout)
            #expect(
                try Session(node.entrance, within: .seconds(5)).value("select number from treasure") == "42")
            #expect(try node.view().timeline == 2)
            let again = try node.command("adopt", node.dataDirectory)
            #expect(
                again.status == 1 && again.error.contains("a running agent uses state_directory"),
                "\(again.error)")

            try spare.start()
            try cluster.until(.whole([node.name, spare.name]), within: LoneNode.timeout)
            let handed = try node.command("switchover", "--to", spare.name)
            #expect(handed.status == 0, "\(handed.error)")
            try cluster.until(.primary(is: spare.name), within: LoneNode.timeout)
            #expect(
                try Session(node.entrance, within: .seconds(5)).value("select number from treasure") == "42")
            try cluster.destroy()
        }

        @Test("What runs, or did not stop cleanly, is refused and left alone")
        func refused() throws {
            let lone = try LoneNode()
            let old = lone.node.directory + "/treasury"
            try Self.database(in: old, beside: lone.node)
            let machine = try Machine()
            let sleeper = try ChildProcess.spawn(
                executable: "/usr/bin/env", arguments: machine.asPostgres + ["sleep", "300"],
                workingDirectory: old, standardOutput: .discard, standardError: .discard)
            defer {
                try? sleeper.signal(SIGKILL)
                _ = sleeper.wait()
            }
            try machine.write("\(sleeper.pid)\n", to: old + "/postmaster.pid")
            let running = try lone.node.command("adopt", old)
            #expect(running.status == 1 && running.error.contains("stop it first"), "\(running.error)")
            let nothing = try lone.node.command("adopt", "/nowhere")
            #expect(nothing.status == 1, "\(nothing.error)")
            try lone.node.configure(["peers": "127.0.0.9", "bootstrap_expect": "3"])
            let misset = try lone.node.command("adopt", old)
            #expect(misset.status == configurationExit, "\(misset.error)")
            #expect(misset.error.contains("Set bootstrap_expect = 1 on this node"), "\(misset.error)")
            #expect(Files.exists(old + "/PG_VERSION"))
            try lone.cluster.destroy()
        }
    }
}
