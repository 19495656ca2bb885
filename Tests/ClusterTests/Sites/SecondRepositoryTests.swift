import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A second repository", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct SecondRepositoryTests {
        @Test("Each repository may be down, is repaired afterwards, and restores by itself", .requiresS3)
        func outages() throws {
            let stage = try RepositoryStage(
                try Arena.makeCluster(placement: .loopback, lease: Arena.longLease))
            let (cluster, server) = (stage.cluster, try S3Server(beside: stage.cluster))
            let second = try stage.flags(for: server).map {
                $0 == "--repository" ? "--second-repository" : $0
            }
            try stage.configure(["--repository", cluster.repository, "--verify-every", "off"] + second)
            try stage.writeSegment()
            try untilSound(cluster)

            try outage(of: stage.s3Location, stage, begin: server.stop, end: server.start, spared: "first")
            try cluster.primary().order("switchover")
            try outage(
                of: cluster.repository, stage, begin: { try Tool.run(["chmod", "0", cluster.repository]) },
                end: { try Tool.run(["chmod", "750", cluster.repository]) }, spared: "second")

            let made = try cluster.primary().order(
                "backup", "create", "--type", "diff", within: .seconds(240))
            #expect(made.output.contains("In the second repository, the backup's label is"))
            #expect(try stage.everythingTold().first { $0.contains(S3Server.secret) } == nil)
            try stage.refused(["--second-repository", cluster.repository], "different locations")
            try stage.configure(["--second-repository", "off"])
            server.stop()
            try stage.untilArchived(try stage.writeSegment())
            #expect(try cluster.primary().command("backup", "verify", "--from", "second").status == 1)
            try cluster.destroy()
        }

        private func outage(
            of place: String, _ stage: RepositoryStage, begin: () throws -> Void, end: () throws -> Void,
            spared: String
        ) throws {
            let primary = try stage.cluster.primary()
            try begin()
            for _ in 1...3 { try stage.untilArchived(try stage.writeSegment()) }
            try stage.cluster.until("the outage is told", within: .seconds(180)) {
                try primary.command("doctor").output.contains("\(place): WAL is archived to only one of")
            }
            #expect(try primary.shows("backup_failing", 1))
            #expect(
                try primary.order("backup", "list", within: .seconds(240)).output.contains("can't be read"))
            try primary.order("backup", "verify", "--from", spared, within: .seconds(240))
            try end()
            try untilSound(stage.cluster)
            let repaired = spared == "first" ? "second" : "first"
            try primary.order("backup", "verify", "--from", repaired, within: .seconds(240))
        }

        private func untilSound(_ cluster: Cluster) throws {
            let primary = try cluster.primary()
            try cluster.until("both repositories can restore the present", within: .seconds(300)) {
                _ = try primary.switchWAL()
                let list = try primary.order("backup", "list", within: .seconds(240)).output
                return try list.ranges(of: "Can be restored").count >= 2 && !list.contains("WARNING")
                    && primary.shows("backup_failing", 0)
            }
        }

        @Test("Options reach pgBackRest, those that break a promise are refused, and no secret shows")
        func options() throws {
            let stage = try RepositoryStage(try Arena.makeCluster(nodes: 1, placement: .loopback))
            let first = ["--repository", stage.cluster.repository] + Cluster.noSchedule
            let secret = "a secret = of # mine"
            let file = try stage.file(
                "options", "\u{FEFF}[global]\r\n# keys\r\nrepo1-azure-key = \(secret)\r\n")
            try stage.configure(first + ["--option", "compress-type=lz4", "--option=compress-level=1"])
            let segment = try stage.writeSegment()
            try stage.untilArchived(segment)
            #expect(try stage.cluster.repositoryFiles(segment + "*.lz4").count == 1)
            var told = [try stage.configure(["--option-file", file])]
            #expect(told[0].contains("compress-level=1") && told[0].contains("repo1-azure-key"))
            let refusals = [
                ("archive-push-queue-max=1GB", "to prevent gaps"), ("repo2-retention-full=1", "--keep"),
                ("retention-archive=1", "--keep"),
                ("repo1-azure-key=x", "--option-file"), ("compress-type", "KEY=VALUE"),
            ]
            for (option, words) in refusals { try stage.refused(["--option", option], words, status: 64) }
            told.append(try stage.refused(["--option", "compres-type=gz"], "compres-type"))
            told.append(try stage.refused(["--option", "compress-type=rar"], "rar"))
            #expect(try (told + stage.everythingTold()).first { $0.contains(secret) } == nil)
            #expect(try !stage.configure(["--option", "compress-type="]).contains("lz4"))
            try stage.cluster.destroy()
        }
    }
}
