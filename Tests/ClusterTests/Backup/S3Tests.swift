import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Backups in S3", .tags(.backupFaults), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster, .requiresS3)
    struct S3Tests {
        private static let passphrase = "a phrase # with = signs"

        @Test("An encrypted backup goes to S3 and comes back, the keys are replaced, and no secret shows")
        func encrypted() throws {
            let cluster = try Arena.makeCluster(placement: .loopback, lease: Arena.longLease)
            let calls = try recordCalls(cluster)
            let stage = try RepositoryStage(cluster)
            let server = try S3Server(beside: cluster)
            let phrase = ["--passphrase-file", try stage.file("phrase", Self.passphrase + "\n")]
            var told = try refusals(stage, server)
            told.append(try stage.configure(try stage.flags(for: server) + phrase + Cluster.noSchedule))
            try stage.writeSegment()
            let primary = try cluster.primary()
            // In place of the unit's -900, which a container may not set.
            let score = "/proc/\(try #require(primary.agentPID))/oom_score_adj"
            try Tool.run(cluster.machine.asPostgres + ["sh", "-c", "echo 500 > \(score)"])
            told.append(try primary.order("backup", "create", within: .seconds(240)).output)
            let recorded = try Files.readText(calls).split(separator: "\n")
            let backup = try #require(recorded.last { $0.contains("--type=full") })
            #expect(backup.contains("nice=10 oom=0 "), "\(backup)")
            #expect(recorded.contains { $0.contains("archive-push pg_wal/") })
            #expect(
                !recorded.contains { $0.contains(Processes.marker) }, "the agent's environment got through")

            let wrong = try stage.file("keys", "\(S3Server.spareKey)\n\(S3Server.secret)\n")
            told.append(try stage.refused(["--s3-key-file", wrong], "S3", primary.name))
            let spare = [
                "AWS_ACCESS_KEY_ID=\(S3Server.spareKey)", "AWS_SECRET_ACCESS_KEY=\(S3Server.spareSecret)",
            ]
            let words = [
                cluster.programs["matriarch"], "backup", "configure", "--repository", stage.s3Location,
            ]
            let replaced = try primary.run(["env"] + spare + words, within: .seconds(240))
            #expect(replaced.status == 0, "\(replaced)")
            try cluster.until("all members have the new keys") {
                try cluster.nodes.allSatisfy { node in
                    let text = try Files.readText(node.runtimeDirectory + "/pgbackrest/pgbackrest.conf")
                    return text.contains(S3Server.spareSecret) && !text.contains(S3Server.secret)
                }
            }
            try stage.untilArchived(try stage.writeSegment())
            try restoreCopy(stage, on: cluster.others(than: primary)[0])

            told += try stage.everythingTold() + [Files.readText(calls)]
            let secrets = [
                Self.passphrase, S3Server.key, S3Server.secret, S3Server.spareKey, S3Server.spareSecret,
            ]
            for secret in secrets { #expect(told.first { $0.contains(secret) } == nil) }
            server.stop()
            try cluster.destroy()
        }

        private func restoreCopy(_ stage: RepositoryStage, on node: ClusterNode) throws {
            let copy = stage.cluster.directory + "/shared/copy"
            try node.order(
                "restore", "--latest", "--directory", copy, "--port", "5499", within: .seconds(240))
            let endpoint = Endpoint(
                node: "copy", address: "127.0.0.1", port: 5499, password: node.database.password)
            #expect(try Session(endpoint, within: .seconds(30)).value("select count(*) from kept") == "2")
            try Tool.run(
                stage.cluster.machine.asPostgres + [node.postgresBin + "/pg_ctl", "-D", copy, "stop"])
        }

        /// Returns a file that gets the arguments, priorities and environment of each call of pgBackRest.
        private func recordCalls(_ cluster: Cluster) throws -> String {
            let (program, calls) = (
                cluster.directory + "/shared/pgbackrest", cluster.directory + "/shared/calls"
            )
            let script = """
                #!/bin/sh
                \(cluster.machine.pgBackRest) "$@"
                status=$?
                echo "$* nice=$(nice) oom=$(cat /proc/$$/oom_score_adj) $(env | tr '\\n' ' ')" >> \(calls)
                exit $status

                """
            try cluster.machine.write(script, to: program, mode: 0o755)
            for node in cluster.nodes { try node.configure(["pgbackrest_program": program]) }
            return calls
        }

        private func refusals(_ stage: RepositoryStage, _ server: S3Server) throws -> [String] {
            let good = try stage.flags(for: server)
            let with = { (flag: String, value: String) in
                zip([""] + good, good).map { before, word in before == flag ? value : word }
            }
            let temporary = "aws_access_key_id=a\naws_secret_access_key=b\naws_session_token=c\n"
            let keys = [
                ("\(S3Server.key)\n", "both needed"), (temporary, "expire"),
                ("UNKNOWN\nunknown-secret\n", "S3"),
            ]
            return try keys.map { try stage.refused(with("--s3-key-file", try stage.file("bad", $0)), $1) }
                + [
                    stage.refused(with("--repository", "s3://missing/herd"), "bucket does not exist"),
                    stage.refused(with("--s3-ca-file", stage.file("bad", "text")), "no certificate"),
                    stage.refused(Array(good.dropLast(2)), "not trusted", "--s3-ca-file"),
                ]
        }
    }
}

extension RepositoryStage {
    var s3Location: String { "s3://\(S3Server.bucket)/clusters/herd" }

    func flags(for server: S3Server) throws -> [String] {
        let credentials = """
            [other]\r
            aws_access_key_id = OTHER\r
            aws_secret_access_key = other\r
            \r
            # for backups\r
            [default]\r
            aws_access_key_id = \(S3Server.key)\r
            aws_secret_access_key = \(S3Server.secret)\r

            """
        return [
            "--repository", s3Location, "--s3-endpoint", "https://\(server.endpoint)/",
            "--s3-key-file", try file("credentials", credentials), "--s3-ca-file", server.authorityFile,
        ]
    }
}
