import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Backup repository", .tags(.slow, .backups), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct RepositoryTests {
        @Test("A directory is tested by every member; a bad one changes nothing, and a good one gets WAL")
        func directory() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            // The nodes see only what is mounted before they start.
            let small = cluster.directory + "/shared/small"
            try cluster.machine.makeDirectory(small)
            let disk = try SmallDisk(at: small, kilobytes: 256)
            let stage = try RepositoryStage(cluster)
            #expect(try stage.configure([]).contains("Backups are off"))
            try badFlags(stage)
            try badPlaces(stage, disk)

            let place = cluster.directory + "/shared/it's 100%/#back = ups"
            try stage.configure(["--repository", place, "--dry-run"])
            #expect(!Files.exists(Files.directory(of: place)))
            try cluster.nodes[0].order("config", "set", "archive_command=/bin/true %p")
            try cluster.until("it is in force") { try stage.ask("show archive_command") == "/bin/true %p" }
            try stage.refused(["--repository", place], "archive_command", "--yes")
            let phrase = try stage.file("phrase", "\u{FEFF}#open = 'sesame'  \r\n")
            let flags =
                ["--repository", place + "/", "--passphrase-file", phrase, "--yes"] + Cluster.noSchedule
            #expect(try stage.configure(flags).contains("Keep the passphrase outside the cluster"))
            #expect(try Files.list(place + "/archive") == ["herd"])
            #expect(try stage.listing(place + "/archive/herd").contains(".zst"))

            try laterCalls(stage, place)
            try cluster.destroy()
        }

        private func badFlags(_ stage: RepositoryStage) throws {
            let place = ["--repository", stage.cluster.repository]
            let s3 = ["--repository", "s3://bucket/herd", "--s3-endpoint"]
            let cases: [([String], String)] = [
                (["--repository", "backups"], "absolute path"), (["--repository", "/a\nb=c"], "one line"),
                (["--repository", "s3://id:secret@bucket"], "s3://BUCKET/PREFIX"),
                (["--repository", "s3://bucket"], "--s3-endpoint"), (["--keep", "3"], "--repository"),
                (s3 + ["http://127.0.0.1"], "https"), (s3 + ["127.0.0.1:70000"], "HOST[:PORT]"),
                (place + ["--s3-region", "here"], "not a directory"), (place + ["--keep", "0"], "from 1"),
                (place + ["--at", "24:00"], "02:30"), (place + ["--full-every", "weekly"], "7d"),
                (place + ["--off"], "--off"),
            ]
            for (flags, word) in cases { try stage.refused(flags, word, status: 64) }
            for text in ["", "one\nrepo1-path=/elsewhere\n", " \n", String(repeating: "x", count: 513)] {
                try stage.refused(
                    place + ["--passphrase-file", try stage.file("bad", text)], "the passphrase")
            }
        }

        private func badPlaces(_ stage: RepositoryStage, _ disk: SmallDisk) throws {
            let (cluster, primary) = (stage.cluster, try stage.cluster.primary())
            let local = primary.volume + "/backups"
            try stage.refused(
                ["--repository", local], "not the same repository", cluster.others(than: primary)[0].name)
            #expect(!Files.exists(primary.ownVolume + "/backups"))
            let closed = cluster.directory + "/shared/closed"
            try Files.makeDirectory(closed, mode: 0o755)
            try stage.refused(["--repository", closed + "/new"], "install -d", primary.name)
            try stage.refused(["--repository", closed], "must own the directory", primary.name)
            try stage.refused(["--repository", primary.dataDirectory + "/backups"], "may delete")
            try stage.refused(["--repository", primary.configurationPath], "not a directory")
            try disk.fill()
            try stage.refused(["--repository", disk.path], "full", primary.name)
            #expect(try Files.list(disk.path) == ["filler"])
            try disk.makeReadOnly(true)
            try stage.refused(["--repository", disk.path], "read-only", primary.name)
        }

        private func laterCalls(_ stage: RepositoryStage, _ place: String) throws {
            let cluster = stage.cluster
            let told = try stage.configure([
                "--keep", "30", "--at", "2:30", "--archive-timeout", "5min", "--json",
            ])
            let wanted = [
                #""retention_days":30"#, #""minute_of_day":150"#, #""full_seconds":0"#, #""encrypted":true"#,
            ]
            #expect(wanted.allSatisfy { told.contains($0) }, "\(told)")
            try cluster.until("Postgres has the timeout") { try stage.ask("show archive_timeout") == "5min" }
            try stage.refused(
                ["--passphrase-file", try stage.file("other", "other\n")], "different passphrase")
            let set = try cluster.nodes[0].command("config", "set", "archive_command=true")
            #expect(set.status == 1 && set.error.contains("backup configure --off"), "\(set)")
            try cluster.machine.makeDirectory(place + "/archive/matriarch-trial-left")
            // The same passphrase, saved in another way.
            try stage.configure(["--passphrase-file", try stage.file("phrase", "#open = 'sesame'")])
            #expect(try Files.list(place + "/archive") == ["herd"])
            #expect(try stage.everythingTold().allSatisfy { !$0.contains("sesame") })

            try stage.configure(["--off", "--yes"])
            try cluster.until("all have forgotten the passphrase") {
                cluster.nodes.allSatisfy {
                    !Files.exists($0.runtimeDirectory + "/pgbackrest/pgbackrest.conf")
                }
            }
            try stage.refused(["--repository", place, "--yes"], "is encrypted", "--passphrase-file")
        }

        @Test("Another cluster's repository stays untouched; an unfit member and a needed restart are named")
        func strangersAndRestart() throws {
            let first = try RepositoryStage(try Arena.makeCluster(nodes: 1, lease: Arena.longLease))
            try first.cluster.configureBackups(Cluster.noSchedule)
            try first.cluster.nodes[0].stop()
            let theirs = first.cluster.repository
            let cluster = try Arena.makeCluster(nodes: 1, lease: Arena.longLease)
            let (node, program) = (cluster.nodes[0], cluster.directory + "/shared/pgbackrest")
            try node.configure(["pgbackrest_program": program])
            let stage = try RepositoryStage(cluster)
            let flags = ["--repository", cluster.repository] + Cluster.noSchedule
            try stage.refused(flags, "pg1", "install pgbackrest 2.")
            try cluster.machine.write("#!/bin/sh\necho pgBackRest 2.33\n", to: program, mode: 0o755)
            try stage.refused(flags, "pg1", "2.33", "too old", "apt.postgresql.org")
            if ChosenPostgres.major == 17 {
                try cluster.machine.write("#!/bin/sh\necho pgBackRest 2.53\n", to: program, mode: 0o755)
                try stage.refused(flags, "too old", "2.53.1")
            }
            try Tool.run(["ln", "-sf", cluster.machine.pgBackRest, program])

            var before = try stage.listing(theirs)
            try stage.refused(["--repository", theirs], "another cluster", "system identifier")
            #expect(try stage.listing(theirs) == before)
            for part in ["archive", "backup"] {
                try Files.move("\(theirs)/\(part)/herd", to: "\(theirs)/\(part)/x")
            }
            before = try stage.listing(theirs)
            try stage.refused(["--repository", theirs], "another cluster (found stanza x,")
            #expect(try stage.listing(theirs) == before)
            try first.cluster.destroy()

            try stage.ask("alter system set archive_mode = off")
            try node.order("restart")
            #expect(try stage.configure(flags).contains("matriarch restart --rolling"))
            try node.order("restart", "--rolling")
            try stage.untilArchived(try stage.writeSegment())
            #expect(try stage.listing(cluster.repository).contains(".zst"))
            try cluster.destroy()
        }
    }
}
