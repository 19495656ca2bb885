import FoundationEssentials
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Rotation", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RotationTests {
        @Test("All three rotations go unnoticed under load, and a member that is down catches up")
        func underLoad() throws {
            let (cluster, first) = try makeCluster()
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let (asked, away) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                let calm = try Undisturbed(trial, through: [primary, asked])
                let receiver = try walReceiver(of: asked)
                try refusals(on: asked, cluster)
                #expect(try secret(of: asked) == first)
                try asked.order("secret", "rotate")
                let second = try secret(of: asked)
                try cluster.until("all have the file") {
                    try cluster.nodes.allSatisfy { try secret(of: $0) == second }
                }
                #expect(second != first)
                try rotateOperator(on: asked, cluster)
                try calm.expect("with all members")

                try away.losePower()
                try cluster.until("\(away.name) is missed") {
                    try asked.view().member(away.name)?.reachable == false
                }
                #expect(
                    try asked.order("secret", "rotate", "--yes").output.contains(
                        "\(away.name) is unreachable"))
                let again = try asked.command("secret", "rotate", "--dry-run")
                #expect(again.status == 75 && again.error.contains("member remove \(away.name)"), "\(again)")
                let told = try asked.order("password", "rotate", "replication", "--json").output
                let password = try read(asked.stateDirectory + "/replication_password")
                #expect(told.contains(#""away":["\#(away.name)"]"#) && !told.contains(password), "\(told)")
                #expect(try !replicates(asked, password: "herd-replication"))
                #expect(try replicates(asked, password: password))
                try away.returnPower()
                try untilRotated(cluster)
                try calm.expect("with a member away")
                #expect(try walReceiver(of: asked) == receiver)
                for node in cluster.nodes {
                    #expect(!node.log().contains(password) && !node.log().contains(second))
                }
                try trial.expectNothingLost()
            }
        }

        @Test(
            "With a lease of a second links move unnoticed; stale files restart, and only the new file joins",
            .tags(.slow))
        func files() throws {
            let (cluster, first) = try makeCluster(spares: 1, lease: .seconds(1))
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let (locked, spare) = (cluster.others(than: primary)[0], cluster.spares[0])
                try Tool.run(["chmod", "400", try locked.setting("cluster_secret_file")])
                let calm = try Undisturbed(trial, through: cluster.nodes)
                let term = try primary.view().term
                for _ in 0..<3 { try primary.order("secret", "rotate") }
                let copy = locked.stateDirectory + "/rotated.secret"
                #expect(try locked.order("secret", "rotate").output.contains("need a copy of \(copy)"))
                try primary.order("password", "rotate", "replication")
                #expect(try secret(of: locked) == first)
                #expect(try primary.command("doctor").output.contains("cp \(copy)"))
                try spare.start()
                try cluster.until("both sides say why the old secret is refused") {
                    spare.log().contains(#/this node (still )?uses an old cluster secret/#)
                        && locked.log().contains("copy \(copy) from \(locked.name)")
                }
                try cluster.until("the links of the former secrets have ended") {
                    try cluster.nodes.allSatisfy { try peerConnections(of: $0) == 4 }
                }
                try calm.expect()
                #expect(try primary.view().term == term && primary.view().member(spare.name) == nil)
                try spare.stop()
                try cluster.machine.write(try read(copy) + "\n", to: try spare.setting("cluster_secret_file"))
                try spare.start()
                try cluster.until(.replica(spare.name), within: Arena.timeout)
                let removal = try primary.order("member", "remove", "--yes", spare.name).output
                #expect(removal.contains("matriarch secret rotate"), "\(removal)")
                try spare.stop()

                try cluster.nodes.losePower()
                for node in cluster.nodes {
                    try cluster.machine.write(first + "\n", to: try node.setting("cluster_secret_file"))
                    try node.returnPower()
                }
                try untilRotated(cluster)
                #expect(try secret(of: primary) != first)
                #expect(
                    cluster.nodes.allSatisfy { !$0.log().contains("the password configured on this node") })
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test(
            "The leader dies just after a rotation, and the majority needs a member that lacks it",
            .tags(.slow),
            arguments: [["secret", "rotate"], ["password", "rotate", "replication"]])
        func leaderDies(words: [String]) throws {
            try Arena.trial(on: try makeCluster().cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let (asked, away) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
                try away.losePower()
                try rotate(words, on: asked) {
                    try cluster.until("the leader has accepted it") {
                        primary.log().contains("replaced at an operator's request")
                    }
                    try primary.losePower()
                    try away.returnPower()
                    try cluster.until(
                        .primary(isNot: primary.name), seenBy: [asked, away], within: Arena.timeout)
                }
                try trial.writesGoOn()
                try primary.returnPower()
                try untilRotated(cluster)
                let isOldAccepted = try replicates(primary, password: "herd-replication")
                #expect(isOldAccepted == (words[0] == "secret"))
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A rotation that only a cut-off leader has accepted is repeated with its successor", .tags(.slow))
        func neverCommitted() throws {
            let (cluster, first) = try makeCluster(lease: Arena.longLease)
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let others = cluster.others(than: primary)
                try primary.cut(.everything)
                try rotate(["secret", "rotate"], on: primary) {
                    try cluster.until("the leader has accepted it") {
                        primary.log().contains("replaced at an operator's request")
                    }
                    try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                    #expect(try cluster.nodes.allSatisfy { try secret(of: $0) == first })
                    try primary.heal()
                }
                try untilRotated(cluster)
                #expect(try secret(of: primary) != first)
                try trial.expectNothingLost()
            }
        }

        @Test(
            "A clone or a rewind outlasts rotations, and is not begun anew", .tags(.slow),
            arguments: ["pg_basebackup", "pg_rewind"])
        func duringCopy(by program: String) throws {
            let (cluster, _) = try makeCluster()
            for node in cluster.nodes { try holdEnd(of: program, on: node, cluster) }
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let first = try cluster.primary()
                let node = program == "pg_rewind" ? first : cluster.others(than: first)[0]
                let hold = node.directory + "/hold"
                try cluster.machine.write("", to: hold)
                let before = node.log().count
                if program == "pg_rewind" {
                    try node.cut(.everything)
                    try cluster.until(
                        .primary(isNot: node.name), seenBy: cluster.others(than: node), within: Arena.timeout)
                    try node.heal()
                } else {
                    try first.order("reinit", node.name, "--no-wait")
                }
                try cluster.until("\(program) has copied", within: Arena.timeout) {
                    Files.exists(hold + ".reached")
                }
                let primary = try cluster.primary()
                try primary.order("secret", "rotate")
                try primary.order("password", "rotate", "replication")
                try Files.removeDurably(hold)
                try untilRotated(cluster)
                let copies = node.log().dropFirst(before).ranges(of: #/event=(clone|rewind) /#)
                #expect(copies.count == 1)
                try trial.expectNothingLost()
            }
        }

        /// After its work the program does not end while the node has a file `hold`.
        private func holdEnd(of program: String, on node: ClusterNode, _ cluster: Cluster) throws {
            let (bin, hold) = (node.directory + "/bin", node.directory + "/hold")
            try cluster.machine.makeDirectory(bin)
            try Tool.run(["cp", "-rsT", node.postgresBin + "/", bin])
            try Files.removeDurably("\(bin)/\(program)")
            let script = """
                #!/bin/sh
                case "$*" in *--dry-run* | *--version*) exec \(node.postgresBin)/\(program) "$@" ;; esac
                \(node.postgresBin)/\(program) "$@" || exit
                while [ -e \(hold) ]; do touch \(hold).reached; sleep 0.1; done

                """
            try cluster.machine.write(script, to: "\(bin)/\(program)", mode: 0o700)
            try node.configure(["postgres_bin_directory": bin])
        }

        @Test(
            "A secret that gives replication its certificates stays; without one the authority is rotated",
            .tags(.slow),
            .requiresTools("openssl"))
        func withCertificates() throws {
            let cluster = try Arena.makeCluster(nodes: 1, settings: ["replication_certificates": "offer"])
            let (node, room) = (cluster.nodes[0], try CertificateTests().authority())
            try cluster.start()
            try cluster.until(.writable, within: Arena.timeout)
            let refused = try node.command("secret", "rotate")
            #expect(refused.status == 1 && refused.error.contains("config set tls=on"), "\(refused)")
            try node.stop()
            try node.configure([
                "cluster_secret_file": nil, "replication_certificates": nil,
                "tls_ca_file": room.file("ca.crt"), "tls_ca_key_file": room.file("ca.key"),
            ])
            try node.start()
            try cluster.until(.writable, within: Arena.timeout)
            #expect(try node.order("secret", "rotate").output.contains("No cluster secret was rotated"))
            let piped = ["sh", "-c", #"echo "fröm a: pipe" | "$@""#, "sh", cluster.programs["matriarch"]]
            let outcome = try node.run(piped + ["password", "rotate", "operator", "--password-file", "-"])
            var endpoint = node.entrance
            endpoint.password = "fröm a: pipe"
            #expect(outcome.status == 0 && !outcome.output.contains(endpoint.password), "\(outcome)")
            #expect(try Session(endpoint, within: Arena.timeout).value("select 1") == "1")
            try cluster.destroy()
        }

        // MARK: Steps

        /// A cluster whose nodes each have a file of their own, as machines do, and the text of that file.
        private func makeCluster(spares: Int = 0, lease: Duration = Arena.lease) throws
            -> (cluster: Cluster, secret: String)
        {
            let cluster = try Arena.makeCluster(spares: spares, lease: lease)
            let text = try secret(of: cluster.nodes[0])
            for node in cluster.nodes + cluster.spares {
                try cluster.machine.write(text + "\n", to: node.directory + "/cluster.secret")
                try node.configure(["cluster_secret_file": node.directory + "/cluster.secret"])
            }
            return (cluster, text)
        }

        private func refusals(on node: ClusterNode, _ cluster: Cluster) throws {
            let file = node.directory + "/bad.password"
            try cluster.machine.write("has a\ttab\n", to: file)
            for (words, said) in [
                (["somebody"], "must be operator or replication"),
                (["operator", "--password-file", file], "control character"),
                (["operator", "--password-file", file + ".none"], "No such file"),
                (["operator", "--password-file", "-"], "is empty"),
                (["operator", "--password=x"], "no such flag"),
            ] {
                let refused = try node.command(["password", "rotate"] + words)
                #expect(refused.status == 64 && refused.error.contains(said), "\(refused)")
            }
            #expect(try node.order("secret", "rotate", "--dry-run").output.hasSuffix("Nothing was changed\n"))
            #expect(try node.order("password", "rotate", "operator", "--dry-run").output.hasPrefix("Would"))
            #expect(try !node.order("events", "--all").output.contains("is being replaced"))
        }

        /// Rotates to a random password, and back to the one that the test's clients have.
        private func rotateOperator(on node: ClusterNode, _ cluster: Cluster) throws {
            let (path, file) = (node.stateDirectory + "/operator_password", node.directory + "/new.password")
            #expect(try node.order("password", "rotate", "operator").output.contains(path))
            var endpoint = node.entrance
            #expect(throws: SessionError.self) { try Session(endpoint, within: Arena.timeout) }
            endpoint.password = try read(path)
            #expect(try Session(endpoint, within: Arena.timeout).value("select 1") == "1")
            try cluster.machine.write("\u{FEFF}\(node.entrance.password)\r\n", to: file)
            try node.order("password", "rotate", "operator", "--password-file", file)
            #expect(try Session(node.entrance, within: Arena.timeout).value("select 1") == "1")
        }

        /// Runs a command that must succeed, and does something else meanwhile.
        private func rotate(_ words: [String], on node: ClusterNode, meanwhile: () throws -> Void) throws {
            final class Ending: Sendable { let outcome = Mutex<Result<Tool.Outcome, any Error>?>(nil) }
            let ending = Ending()
            let thread = try Thread.start(name: "rotate") {
                let outcome = Result { try node.command(words, within: Arena.timeout) }
                ending.outcome.withLock { $0 = outcome }
            }
            let done = Result { try meanwhile() }
            thread.join()
            try done.get()
            let outcome = try #require(ending.outcome.withLock { $0 }).get()
            #expect(outcome.status == 0, "\(outcome)")
        }

        private func untilRotated(_ cluster: Cluster) throws {
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try cluster.until("no former secret or password is left", within: Arena.timeout) {
                let status = try cluster.primary().order("status", "--json").output
                return try [#""former_secret":[]"#, #""password_spreading":false"#].allSatisfy(
                    status.contains)
                    && Set(cluster.nodes.map(secret)).count == 1
            }
        }

        private func read(_ path: String) throws -> String { String(try SourceTree.read(path).dropLast()) }

        private func secret(of node: ClusterNode) throws -> String {
            try read(try node.setting("cluster_secret_file"))
        }

        private func walReceiver(of node: ClusterNode) throws -> String {
            let session = try Session(node.database, within: Arena.timeout)
            return try #require(try session.value("select pid from pg_stat_wal_receiver"))
        }

        /// Whether the standby's source accepts the password, on a connection like its walreceiver's.
        private func replicates(_ node: ClusterNode, password: String) throws -> Bool {
            let script = #"PGSERVICEFILE="$0/upstream.conf" exec "$1/psql" -Xw "$2" -c "select 1""#
            let conninfo = "service=matriarch_upstream password=\(password) dbname=postgres"
            let outcome = try node.run([
                "sh", "-c", script, node.runtimeDirectory, node.postgresBin, conninfo,
            ])
            let isRefused = outcome.error.contains("password authentication failed")
            #expect(outcome.status == 0 || isRefused, "\(outcome)")
            return outcome.status == 0
        }

        /// The open connections from and to the node's agent.
        private func peerConnections(of node: ClusterNode) throws -> Int {
            let script = "ss -Htn state established '( sport = :5501 or dport = :5501 )'"
            return try node.run(["sh", "-c", script]).output.split(separator: "\n").count
        }
    }
}
