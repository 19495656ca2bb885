import Consensus
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// What people and tools leave in a data directory survives rewinds and clones, and disturbs neither.
@Suite(.tags(.slowOnPostgres), .serialized) struct OwnFileTests {
    private static let own = #"""
        mkdir -p log conf.d pg_logs/old ../outside closed pg_wal/lost+found base/lost+found
        echo 'PANIC: the last words' > log/postgresql.log
        echo "work_mem = '7MB'" > conf.d/memory.conf
        echo "include_dir = 'conf.d'" >> postgresql.conf
        echo certificate > ../outside/server.crt
        ln -s ../outside/server.crt server.crt; ln -s /nowhere server.key; ln -s ../outside archive
        ln -s loop loop; ln -s ../outside base/pgsql_tmp
        for name in read-only group secret pg_dump.sql 'a b' -rf "$(printf 'line\nbreak\377')" \
            base/dump.sql global/pg_control.bak pg_wal/notes closed/inside; do echo mine > "./$name"; done
        truncate -s 3M large.conf
        mkfifo fifo
        chmod 400 read-only; chmod 640 group; chmod 0 secret closed pg_wal/lost+found base/lost+found
        """#
    private static let names = """
        log conf.d pg_logs server.* archive loop read-only group secret pg_dump.sql 'a b' ./-rf line* \
        base/dump.sql base/pgsql_tmp global/pg_control.bak pg_wal/notes closed large.conf fifo */lost+found \
        postgresql.auto.conf ../outside
        """
    /// Without root, a directory of mode 0 can't be removed.
    private static let reopen = "find . -type d -perm 0 -exec chmod 700 {} ';'"

    /// What a base backup can read. It differs in kind from what the other member has under the same names.
    private static let theirs = """
        mkdir -p ../logs conf.d group; ln -s ../logs log; ln -s /etc/passwd read-only
        for name in log/postgresql.log conf.d/theirs.conf server.crt server.key archive theirs; do
            echo '# theirs' > $name
        done
        """

    @Test(.requiresPostgres) func aRewindLeavesThemAloneAndIgnoresThoseOfTheSource() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let (a, b) = (split.a, split.b)
                defer { for node in [a, b] { #expect(throws: Never.self) { try node.shell(Self.reopen) } } }
                try a.shell(Self.own + "\nchmod g+rx .")
                try b.shell(Self.theirs)
                try b.shell(
                    "ln -s loop loop; ln -s . itself; touch secret; mkdir lost+found pg_wal/lost+found\n"
                        + "chmod 0 secret lost+found pg_wal/lost+found; mkfifo pipe")
                close(try Sockets.listen(on: .unix(b.postgres.data("socket"))))
                let before = try a.fingerprint(Self.names)
                try a.complete(.rewind(split.plan))
                #expect(try a.fingerprint(Self.names) == before)
                #expect(
                    try a.shell(
                        "find . -maxdepth 2 -name 'theirs*' -o -name '*.rewinding' -o -name pipe || :"
                    )
                    .allSatisfy(\.isWhitespace))
                #expect(try a.shell("stat -c %a backup_label").hasPrefix("640"))
                try split.expectFollowing()
                #expect(try a.sql("show work_mem") == "7MB")
            }
        }
    }

    @Test(.requiresPostgres) func theLogOfTheCrashAndLinkedCertificatesSurviveARewind() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                for node in [split.a, split.b] {
                    try node.shell("mkdir log; echo \(node.member.id) > log/postgresql.log")
                }
                try split.a.shell("touch ../crt ../key; ln -s ../crt server.crt; ln -s ../key server.key")
                let before = try split.a.fingerprint("log server.*")
                try split.a.complete(.rewind(split.plan))
                #expect(try split.a.fingerprint("log server.*") == before)
            }
        }
    }

    @Test(.requiresPostgres) func theySurviveAnInterruptedRewindAndTheClonesAfterIt() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let (a, b) = (split.a, split.b)
                defer { #expect(throws: Never.self) { try a.shell(Self.reopen) } }
                try a.shell("mkdir log; echo 'PANIC' > log/postgresql.log")
                try a.interruptRewind(split.plan)
                #expect(try Files.readText(a.postgres.data("log/postgresql.log")) == "PANIC\n")
                // The agent starts on it, and its rules come to the clone.
                try a.postgres.preflight()
                #expect(a.report.isTorn && a.report.unusable == nil)
                try a.shell(Self.own + "\nchmod g+rx .")
                try b.shell(Self.theirs)
                let before = try a.fingerprint(Self.names)
                for _ in 1...2 {
                    try a.complete(try a.cloneOrder(from: b, timeline: 3))
                    #expect(try a.fingerprint(Self.names) == before)
                }
                a.releaseCheckedClone()
                #expect(try a.fingerprint(Self.names) == before)
                #expect(
                    !Files.exists(a.postgres.data("theirs")) && !Files.exists(a.postgres.previousDirectory))
                #expect(try a.shell("stat -c %a global/pg_control").hasPrefix("640"))
                try split.expectFollowing()
                #expect(try a.sql("show work_mem") == "7MB")
            }
        }
    }

    @Test(.requiresPostgres, .requiresRoot) func mountPointsAndFilesOfRootStayWhereTheyAre() async throws {
        await #expect(processExitsWith: .success) {
            let root = try RootShell()
            onRealPostgres {
                let split = try Split()
                let (a, b) = (split.a, split.b)
                let mounted = "pg_wal pg_stat_tmp pg_xact base/1 log"
                let enter = "cd \(a.postgres.dataDirectory)\n"
                defer {
                    #expect(throws: Never.self) {
                        try root.run(enter + "umount -l \(mounted); rm -r tools */lost+found || :")
                    }
                }
                try a.shell("mkdir log; echo PANIC > log/postgresql.log")
                try root.run(
                    enter + """
                        for name in \(mounted); do
                            mv $name ../moved; mkdir $name; mount -t tmpfs disk $name
                            cp -a ../moved/. $name; rm -r ../moved; mkdir -m 700 $name/lost+found
                        done
                        mkdir -m 700 tools; echo mine > tools/script; echo mine > root.conf.bak
                        """)
                let names = "log tools root.conf.bak */lost+found base/1/lost+found"
                let before = try a.fingerprint(names)
                for order in [.rewind(split.plan), try a.cloneOrder(from: b, timeline: 3)] {
                    try a.complete(order)
                    a.releaseCheckedClone()
                    #expect(try a.fingerprint(names) == before)
                    #expect(Files.isMountPoint(a.postgres.data("pg_wal")))
                    try split.expectFollowing()
                    try a.perform(.stop(bound: .seconds(30)))
                }
            }
        }
    }

    @Test(.requiresPostgres) func aFirstCloneGetsWhatTheSourceHasBehindLinks() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try a.shell(
                    """
                    mkdir ../etc; echo "work_mem = '7MB'" > ../etc/memory.conf; echo key > ../key
                    ln -s ../etc conf.d; ln -s ../key server.key; ln -s /nowhere old.crt; ln -s x.pem x.pem
                    echo "include_dir = 'conf.d'" >> postgresql.conf
                    """)
                try b.join(a)
                #expect(try b.sql("show work_mem") == "7MB")
                #expect(try b.shell("stat -c %a server.key; cat server.key").hasPrefix("600\nkey"))
            }
        }
    }

    @Test(.requiresPostgres) func aCloneThatIsInterruptedWhileItMovesFilesIsDoneAgain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let a = split.a
                try a.shell("mkdir log; echo PANIC > log/postgresql.log")
                let (before, old) = (try a.fingerprint("log"), try ControlData.read(a.postgres))
                let phases = [
                    // Half of the old data is moved out, then half of the new data is moved in.
                    "part=../data.previous.unfinished; mkdir -p $part/base $part/global\n"
                        + "cp PG_VERSION $part; mv base/1 $part/base; mv global/* $part/global",
                    "rm -r base/1 global/* pg_wal/*; mkdir ../data.unfinished",
                ]
                for phase in phases {
                    try a.shell("touch ../data.rewinding\n" + phase)
                    try a.postgres.preflight()
                    #expect(a.report.isTorn && a.report.unusable == nil)
                    try a.complete(try a.cloneOrder(from: split.b, timeline: 3))
                    #expect(try a.fingerprint("log") == before)
                    #expect(try ControlData.read(a.postgres, directory: a.postgres.previousDirectory) == old)
                    try a.shell("cd ../data.previous; ls base/1/1259 pg_xact/0000 pg_wal/0*")
                }
                try split.expectFollowing()
            }
        }
    }

    @Test(.requiresPostgres) func doctorNamesWhatWouldBreakACloneOrARewindAndNothingElse() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                let longest = String(repeating: "n", count: 99)
                try a.shell(
                    Self.theirs
                        + "\nmkfifo fifo; ln -s loop loop; touch \(longest); mkdir -m 0 pg_wal/lost+found")
                #expect(a.postgres.fileFindings(within: .seconds(60)) == [])
                try b.complete(try b.cloneOrder(from: a))
                let cases = [
                    ("touch 'root s'; chmod 0 'root s'", "root s", "clone"),
                    ("mkdir -m 0 lost+found", "lost+found", "clone"),
                    ("touch \(longest)n", longest + "n", "clone"),
                    ("touch base/1/77; chmod 400 base/1/77", "base/1/77", "rewind"),
                    ("mkfifo pg_xact/fifo", "pg_xact/fifo", "rewind"),
                ]
                for (script, path, victim) in cases {
                    try a.shell(script)
                    let found = a.postgres.fileFindings(within: .seconds(60))
                    #expect(found.count == 1 && "\(found)".contains(a.postgres.data(path)), "\(found)")
                    #expect("\(found)".contains("a \(victim) "), "\(found)")
                    if victim == "clone" { #expect(b.attempt(try b.cloneOrder(from: a)).reason != nil) }
                    try Files.removeTree(a.postgres.data(path))
                }
                try a.shell("truncate -s 2G dump.sql")
                #expect("\(a.postgres.fileFindings(within: .seconds(60)))".contains("dump.sql"))
                a.postgres.walDirectory = a.directory.file("wal")
                #expect("\(a.postgres.fileFindings(within: .seconds(60)))".contains("has not been moved"))
                try a.shell(Self.reopen)
            }
        }
    }

    @Test(.requiresPostgres) func aLinkedConfigurationFileStaysOneWhenTheAgentAddsItsLine() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.shell(
                    """
                    mv postgresql.conf ..; ln -s ../postgresql.conf .; chmod 640 postgresql.conf
                    echo "work_mem = '7MB'" >> postgresql.conf
                    """)
                try a.perform(.configure(a.configuration(asPrimary: true)))
                #expect(Files.target(of: a.postgres.data("postgresql.conf")) == "../postgresql.conf")
                #expect(try Files.mode(of: a.postgres.data("postgresql.conf")) == 0o640)
                #expect(try a.shell("tail -n 1 ../postgresql.conf").contains("matriarch.conf"))
            }
        }
    }

    @Test(.requiresPostgres) func settingsThatPostgresCannotReadAreSetAsideByAClone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                try a.shell(
                    "mkdir conf.d; touch conf.d/a.conf; echo \"include_dir 'conf.d'\" >> postgresql.conf")
                try b.complete(try b.cloneOrder(from: a))
                try b.shell("echo 'no such = = setting' > conf.d/b.conf; echo mine > script")
                let notes = try b.complete(try b.cloneOrder(from: a))
                #expect(notes.contains("conf.d.before-clone"), "\(notes)")
                #expect(try b.shell("cat conf.d.before-clone/b.conf script").contains("setting\nmine"))
                try b.complete(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
            }
        }
    }
}
