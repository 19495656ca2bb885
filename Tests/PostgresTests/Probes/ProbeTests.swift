import Consensus
import Glibc
import Lab
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct ProbeTests {
    @Test(.requiresPostgres)
    func newSessionsTellAHungPostmasterFromOneThatIsFullOrRefusesTheAgent() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let probe = try ConnectionProbe(instance: a.postgres)
                defer { probe.thread.stop() }
                try probe.start()
                #expect(!probe.thread.now.isExpected)
                probe.thread.want(true)
                let first = try waitFor("a probe passes") { probe.thread.now.finding.passedAt }
                #expect(probe.thread.now.finding.advice == nil)

                // Users have one slot, and somebody sits in it.
                _ = try a.sql("alter system set max_connections = 7")
                try a.perform(.stop(bound: .seconds(20)))
                try a.arm()
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                let user = try a.open()
                _ = try waitFor("it says that users have no slot left") {
                    probe.thread.now.finding.advice?.contains("all 1 connection slots for users are taken")
                }
                withExtendedLifetime(user) {}

                // What a hand on the files does: nobody gets in, and that is no hang.
                let hba = AccessFileGenerator.hbaFile(a.postgres)
                let rules = try Files.readText(hba)
                try Files.replaceDurably(hba, Array("local all all reject\n".utf8))
                let postmaster = try #require(Postmaster.find(a.postgres))
                #expect(kill(postmaster.entry.pid, SIGHUP) == 0)
                _ = try waitFor("it says that the agent is refused") {
                    probe.thread.now.finding.advice?.contains("refuses the agent's own role (28000")
                }
                let refused = try #require(probe.thread.now.finding.passedAt)
                #expect(refused > first)
                try Files.replaceDurably(hba, Array(rules.utf8))
                #expect(kill(postmaster.entry.pid, SIGHUP) == 0)

                #expect(kill(postmaster.entry.pid, SIGSTOP) == 0)
                let stopped = BootClock.now()
                let twice = Deadline.after(ConnectionProbe.interval * 2)
                _ = try waitFor("two probes should have passed") { twice.isPast ? true : nil }
                #expect(probe.thread.now.isExpected)
                #expect(try #require(probe.thread.now.finding.passedAt) < stopped)
                #expect(kill(postmaster.entry.pid, SIGCONT) == 0)
                _ = try waitFor("a probe passes again") {
                    (probe.thread.now.finding.passedAt ?? .zero) > stopped ? true : nil
                }
                probe.thread.want(false)
                _ = try waitFor("none is expected any more") { probe.thread.now.isExpected ? nil : true }
            }
        }
    }

    /// A file system of its own, frozen: a writer waits in the kernel, as on a disk that hangs.
    @Test(.enabled(if: HangingDisk.isPossible, "needs root, loop devices, mkfs.ext4 and fsfreeze"))
    func aDiskThatHangsIsSeenFromOutsideAndNothingElseWaits() throws {
        let directory = try TemporaryDirectory("wal")
        try Files.makeDirectory(directory.file("data"))
        let disk = try HangingDisk(at: directory.file("data"), megabytes: 32)
        defer { try? disk.remove() }
        try Files.makeDirectory("\(disk.path)/pg_wal")
        let postgres = PostgresInstance(
            dataDirectory: disk.path, binDirectory: Programs.binaries, runtimeDirectory: directory.path,
            socketDirectory: directory.path, port: 1, listenAddresses: "", clusterName: "", adminRole: "")
        let probe = try StorageProbe(instance: postgres)
        defer { probe.thread.stop() }
        try probe.start()
        _ = try waitFor("the room is known") { probe.thread.now.finding.freeBytes }
        #expect(probe.thread.now.finding.passedAt == nil)
        #expect(!Files.exists(probe.file), "nothing is written before there is a Postgres")
        probe.thread.want(true)
        _ = try waitFor("a probe passes") { probe.thread.now.finding.passedAt }

        try disk.hang()
        defer { try? disk.goOn() }
        var silence = ProbeFailureTimer()
        _ = try waitFor("the watcher sees a silence", every: .milliseconds(100)) {
            let (finding, isExpected) = probe.thread.now
            silence.recordObservation(
                passed: finding.passedAt, isExpected: isExpected,
                at: BootClock.now())
            return silence.length > .seconds(3) ? true : nil
        }
        // Nobody wants it any more, and still it hangs.
        probe.thread.want(false)
        #expect(probe.thread.now.isExpected)
        try disk.goOn()
        _ = try waitFor("it came to its end") { probe.thread.now.isExpected ? nil : true }
    }
}
