import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Replacing agents", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct ReplacementTests {
        private static let rounds = 4

        @Test("No check flaps and no session ends, also behind haproxy.cfg", .requiresTools("haproxy"))
        func oneAndAll() throws {
            let cluster = try Arena.makeCluster(lease: .seconds(10))
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let primary = try cluster.primary()
                let balancers = try ["primary", "standbys"].map { try shipped($0, before: cluster) }
                let endpoints = cluster.entrances + cluster.nodes.map(\.readers) + balancers.map(\.endpoint)
                let sessions = try endpoints.map { endpoint in
                    let isWriting = endpoint.port == 5432 || endpoint.port == balancers[0].endpoint.port
                    return (endpoint, try session(through: endpoint, isWriting: isWriting, cluster))
                }
                let undisturbed = try Undisturbed(trial, through: cluster.nodes)
                let watches = try cluster.nodes.map { try CheckWatch($0, isPrimary: $0.name == primary.name) }
                defer { watches.forEach { $0.stop() } }
                for replaced in [[primary], cluster.nodes] {
                    for _ in 1...Self.rounds {
                        try replace(replaced, in: cluster)
                        #expect(watches.flatMap { $0.takeFaults() } == [])
                        try undisturbed.expect()
                    }
                }
                #expect(watches.flatMap { $0.takeFaults() } == [])
                for (endpoint, session) in sessions {
                    #expect(throws: Never.self, "\(endpoint)") { try session.run("select 1") }
                }
                #expect(try cluster.primary().name == primary.name)
            }
        }

        @Test("A replaced agent that finds no majority calls its primary writable only under the old lease")
        func withoutMajority() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                try primary.cut(.everything)
                try primary.signalAgent(SIGUSR2)
                try cluster.until(
                    .primary(isNot: primary.name), seenBy: cluster.others(than: primary),
                    within: Arena.timeout)
                #expect(try primary.get("/primary").status == 503)
                try primary.heal()
            }
        }

        private func replace(_ nodes: [ClusterNode], in cluster: Cluster) throws {
            let starts = { (node: ClusterNode) in node.log().split(separator: " runs").count }
            let (before, term) = (nodes.map(starts), try cluster.primary().view().term)
            for node in nodes { try node.signalAgent(SIGUSR2) }
            try cluster.until("the next agents run", within: Arena.timeout) {
                zip(nodes, before).allSatisfy { starts($0) > $1 }
            }
            let isResumed = Condition("the primary goes on") { $0.term > term && $0.writable }
            try cluster.until(isResumed, within: Arena.timeout)
            try cluster.until(cluster.isWhole, within: Arena.timeout)
        }

        /// HAProxy counts all servers as up until its first checks have failed.
        private func session(through endpoint: Endpoint, isWriting: Bool, _ cluster: Cluster) throws
            -> Session
        {
            var found: Session?
            try cluster.until("\(endpoint) leads to the right server", within: Arena.timeout) {
                found = try? Session(endpoint, within: .seconds(2))
                return try found?.value("select pg_is_in_recovery()") == (isWriting ? "f" : "t")
            }
            return try #require(found)
        }

        /// One section of etc/haproxy.cfg, with the cluster's addresses.
        private func shipped(_ section: String, before cluster: Cluster) throws -> HAProxy {
            let lines = try Files.readText(SourceTree.root + "/etc/haproxy.cfg").split(separator: "\n")
            let common = lines.filter { $0.contains("default-server") || $0.contains("timeout check") }
            let own = lines.drop { $0 != "listen \(section)" }.dropFirst().prefix { $0.hasPrefix(" ") }
            var text = (common + own.filter { !$0.contains("bind") }).joined(separator: "\n")
            for (index, node) in cluster.nodes.enumerated() {
                text = text.replacing("10.0.0.\(index + 1):", with: node.eyeAddress + ":")
            }
            return try HAProxy(text, before: cluster)
        }
    }
}

/// Asks a node's checks again and again, and keeps each answer that differs from the right one.
private final class CheckWatch: Sendable {
    private let faults = Mutex<Set<String>>([])
    private let isStopped = Atomic(false)

    init(_ node: ClusterNode, isPrimary: Bool) throws {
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

    private func ask(_ node: ClusterNode, _ path: String, wanting status: Int) {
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
