import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Backups in S3", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd, .requiresS3)
    struct S3Tests {
        private static let passphrase = "a phrase # with = signs"

        @Test("An encrypted backup goes to S3 and comes back, the keys are replaced, and no secret shows")
        func encrypted() throws {
            let herd = try Arena.makeHerd(placement: .loopback, lease: Arena.longLease)
            let stage = try RepositoryStage(herd)
            let server = try S3Server(beside: herd)
            let phrase = ["--passphrase-file", try stage.file("phrase", Self.passphrase + "\n")]
            var told = try refusals(stage, server)
            told.append(try stage.configure(try stage.flags(for: server) + phrase + Herd.noSchedule))
            try stage.writeSegment()
            let primary = try herd.primary()
            told.append(try primary.order("backup", "create", within: .seconds(240)).output)

            let wrong = try stage.file("keys", "\(S3Server.spareKey)\n\(S3Server.secret)\n")
            told.append(try stage.refused(["--s3-key-file", wrong], "S3", primary.name))
            let spare = [
                "AWS_ACCESS_KEY_ID=\(S3Server.spareKey)", "AWS_SECRET_ACCESS_KEY=\(S3Server.spareSecret)",
            ]
            let words = [herd.programs["matriarch"], "backup", "configure", "--repository", stage.s3Location]
            let replaced = try primary.run(["env"] + spare + words, within: .seconds(240))
            #expect(replaced.status == 0, "\(replaced)")
            try herd.until("all members have the new keys") {
                try herd.nodes.allSatisfy { node in
                    let text = try Files.readText(node.runtimeDirectory + "/pgbackrest/pgbackrest.conf")
                    return text.contains(S3Server.spareSecret) && !text.contains(S3Server.secret)
                }
            }
            try stage.untilArchived(try stage.writeSegment())
            //RESTORE

            told += try stage.everythingTold()
            let secrets = [
                Self.passphrase, S3Server.key, S3Server.secret, S3Server.spareKey, S3Server.spareSecret,
            ]
            for secret in secrets { #expect(told.first { $0.contains(secret) } == nil) }
            server.stop()
            try herd.destroy()
        }

        private func refusals(_ stage: RepositoryStage, _ server: S3Server) throws -> [String] {
            let good = try stage.flags(for: server)
            let with = { (flag: String, value: String) in
                zip([""] + good, good).map { before, word in before == flag ? value : word }
            }
            let temporary = "aws_access_key_id=a\naws_secret_access_key=b\naws_session_token=c\n"
            let keys = [("\(S3Server.key)\n", "both needed"), (temporary, "expire"), ("no\nbody\n", "S3")]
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
