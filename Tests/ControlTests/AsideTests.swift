import Config
import Control
import Glibc
import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import matriarchd

/// What the control thread leaves to others, because a disk or systemd may not answer.
@Suite struct AsideTests {
    private let loop: EventLoop
    private let credentials = Credentials(
        operatorRole: "postgres", operatorPassword: "one", adminRole: "admin", replicationRole: "repluser",
        replicationPassword: "two")

    init() throws { loop = try EventLoop() }

    /// Runs the loop until `condition` holds.
    private func turn(
        until what: String, sourceLocation: SourceLocation = #_sourceLocation,
        _ condition: @escaping () -> Bool
    ) {
        let end = BootClock.now() + .seconds(60)
        func look() {
            if condition() || BootClock.now() > end { return loop.stop() }
            loop.after(.milliseconds(1), look)
        }
        look()
        loop.run()
        #expect(condition(), "did not happen: \(what)", sourceLocation: sourceLocation)
    }

    private func files(in directory: TemporaryDirectory) -> CredentialFiles {
        var configuration = Configuration(machine: LocalMachine.facts)
        configuration.stateDirectory = directory.file("state")
        return CredentialFiles(configuration, loop: loop, retryEvery: .milliseconds(10))
    }

    private func inode(_ path: String) -> ino_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_ino : nil
    }

    @Test func passwordsAreTriedAgainAndWrittenOnlyWhereTheyDiffer() throws {
        let directory = try TemporaryDirectory("passwords")
        let (first, second) = ("state/operator_password", "state/replication_password")
        let agent = files(in: directory)
        agent.follow(credentials)
        turn(until: "the missing directory is noticed") { agent.writeFailure != nil }
        try Files.makeDirectory(directory.file("state"))
        turn(until: "both are there") { Files.exists(directory.file(second)) }
        #expect(try directory.read(first) == "one\n" && directory.read(second) == "two\n")

        let before = inode(directory.file(first))
        try Files.removeDurably(directory.file(second))
        files(in: directory).follow(credentials)
        turn(until: "the next agent writes what is missing") { Files.exists(directory.file(second)) }
        #expect(before != nil && inode(directory.file(first)) == before)
    }

    @Test func aPasswordFileThatDoesNotAnswerHoldsUpNobody() throws {
        let directory = try TemporaryDirectory("passwords")
        try Files.makeDirectory(directory.file("state"))
        let path = directory.file("state/operator_password")
        try #require(mkfifo(path, 0o600) == 0)
        let agent = files(in: directory)
        agent.follow(credentials)
        // Whoever reads a pipe waits for this.
        close(open(path, O_WRONLY | O_CLOEXEC))
        turn(until: "it goes on") { Files.exists(directory.file("state/replication_password")) }
        #expect(try directory.read("state/operator_password") == "one\n")
    }

    @Test func aFrozenSystemdHoldsUpNobodyAndHearsTheNewestOfEachWord() throws {
        let heard = Mutex<[String]>([])
        let thaw = try MessageQueue<Bool>(capacity: 1)
        let manager = try SystemdNotifier(loop: loop) { message in
            _ = thaw.takeAll()
            heard.withLock { $0.append(message) }
        }
        manager.tell("STATUS=starting")
        for word in ["READY=1", "WATCHDOG=1", "STATUS=replica", "WATCHDOG=1", "STATUS=primary"] {
            manager.tell(word)
        }
        thaw.close()
        turn(until: "all of it is told") { heard.withLock { $0.count } == 2 }
        #expect(heard.withLock { $0 } == ["STATUS=starting", "READY=1\nWATCHDOG=1\nSTATUS=primary"])
    }

    @Test func aStopAsksSystemdForMoreTimeWithoutAWatchdogToo() throws {
        let heard = Mutex<[String]>([])
        let service = AgentProcess(Configuration(machine: LocalMachine.facts), try AgentArguments([]))
        service.manager = try SystemdNotifier(loop: loop) { message in
            heard.withLock { $0.append(message) }
        }
        service.isStopping = true
        defer { loop.discardPendingWork() }
        service.keepWatchdogFed(loop)
        turn(until: "it is asked") {
            heard.withLock { $0.contains { $0.contains("EXTEND_TIMEOUT_USEC=") } }
        }
    }
}
