import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Replacing agents", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct ReplacementTests {
        private static let rounds = 4

        @Test("No check flaps and no session ends, also behind haproxy.cfg", .requiresTools("haproxy"))
        func oneAndAll() throws {
            let herd = try Arena.makeHerd(lease: .seconds(10))
            try Arena.trial(on: herd, once: .counted(2)) { herd, trial in
                try herd.until(herd.bearsALoss, within: Arena.patience)
                let primary = try herd.primary()
                let balancers = try ["primary", "standbys"].map { try shipped($0, before: herd) }
                let doors = herd.entrances + herd.nodes.map(\.readers) + balancers.map(\.door)
                let sessions = try doors.map { door in
                    let isWriting = door.port == 5432 || door.port == balancers[0].door.port
                    return (door, try session(through: door, isWriting: isWriting, herd))
                }
                let undisturbed = try Undisturbed(trial, through: herd.nodes)
                let watches = try herd.nodes.map { try CheckWatch($0, isPrimary: $0.name == primary.name) }
                defer { watches.forEach { $0.stop() } }
                for replaced in [[primary], herd.nodes] {
                    for _ in 1...Self.rounds {
                        try replace(replaced, in: herd)
                        #expect(watches.flatMap { $0.takeFaults() } == [])
                        try undisturbed.expect()
                    }
                }
                #expect(watches.flatMap { $0.takeFaults() } == [])
                for (door, session) in sessions {
                    #expect(throws: Never.self, "\(door)") { try session.run("select 1") }
                }
                #expect(try herd.primary().name == primary.name)
            }
        }

        @Test("A replaced agent that finds no majority calls its primary writable only under the old lease")
        func withoutMajority() throws {
            try Arena.trial { herd, _ in
                let primary = try herd.primary()
                try primary.cut(.everything)
                try primary.signalAgent(SIGUSR2)
                try herd.until(
                    .primary(isNot: primary.name), seenBy: herd.others(than: primary), within: Arena.patience)
                #expect(try primary.get("/primary").status == 503)
                try primary.heal()
            }
        }

        private func replace(_ nodes: [HerdNode], in herd: Herd) throws {
            let starts = { (node: HerdNode) in node.log().split(separator: " runs").count }
            let (before, term) = (nodes.map(starts), try herd.primary().view().term)
            for node in nodes { try node.signalAgent(SIGUSR2) }
            try herd.until("the next agents run", within: Arena.patience) {
                zip(nodes, before).allSatisfy { starts($0) > $1 }
            }
            let isResumed = Condition("the primary goes on") { $0.term > term && $0.writable }
            try herd.until(isResumed, within: Arena.patience)
            try herd.until(herd.isWhole, within: Arena.patience)
        }

        /// HAProxy counts all servers as up until its first checks have failed.
        private func session(through door: Door, isWriting: Bool, _ herd: Herd) throws -> Session {
            var found: Session?
            try herd.until("\(door) leads to the right server", within: Arena.patience) {
                found = try? Session(door, within: .seconds(2))
                return try found?.value("select pg_is_in_recovery()") == (isWriting ? "f" : "t")
            }
            return try #require(found)
        }

        /// One section of etc/haproxy.cfg, with the herd's addresses.
        private func shipped(_ section: String, before herd: Herd) throws -> HAProxy {
            let lines = try Files.readText(SourceTree.root + "/etc/haproxy.cfg").split(separator: "\n")
            let common = lines.filter { $0.contains("default-server") || $0.contains("timeout check") }
            let own = lines.drop { $0 != "listen \(section)" }.dropFirst().prefix { $0.hasPrefix(" ") }
            var text = (common + own.filter { !$0.contains("bind") }).joined(separator: "\n")
            for (index, node) in herd.nodes.enumerated() {
                text = text.replacing("10.0.0.\(index + 1):", with: node.eyeAddress + ":")
            }
            return try HAProxy(text, before: herd)
        }
    }
}

/// Asks a node's checks again and again, and keeps each answer that differs from the right one.
private final class CheckWatch: Sendable {
    private let faults = Mutex<Set<String>>([])
    private let isStopped = Atomic(false)

    init(_ node: HerdNode, isPrimary: Bool) throws {
        let (own, other) = isPrimary ? (200, 503) : (503, 200)
        let wanted = [
            ("/primary", own), ("/replica", other), ("/replica?lag=16MB", other), ("/readiness", 200),
            ("/health", 200), ("/liveness", 200), ("/flycheck/role", 200), ("/flycheck/pg", 200),
        ]
        try Thread.start(name: "checks") { [self] in
            while !isStopped.load(ordering: .relaxed) {
                for (path, status) in wanted { ask(node, path, wanting: status) }
                pause(.milliseconds(20))
            }
        }.detach()
    }

    private func ask(_ node: HerdNode, _ path: String, wanting status: Int) {
        var fault: String?
        do {
            let answer = try node.get(path)
            if answer.status != status { fault = "\(answer.status) \(answer.body.prefix(60))" }
        } catch { fault = "\(error)" }
        if let fault { _ = faults.withLock { $0.insert("\(node.name) \(path): \(fault)") } }
    }

    func takeFaults() -> [String] {
        faults.withLock { faults in
            defer { faults = [] }
            return faults.sorted()
        }
    }

    func stop() { isStopped.store(true, ordering: .relaxed) }
}
