import Glibc
import Lab
import Platform
import Synchronization
import TestSupport
import Testing

/// Parent of all suites here: those of one process share its clusters, so one runs after the other.
@Suite("On real Postgres", .serialized)
enum RealPostgres {}

/// The cluster that most tests share: making one takes many seconds, and a cluster that went through all of
/// it is worth more than a fresh one.
enum Arena {
    /// Short, so that failovers are quick; not the shortest, because other tests use this machine too.
    static let lease: Duration = .seconds(2)
    /// For stories in which it must not run out: a busy machine takes a second to start an agent.
    static let longLease: Duration = .seconds(6)
    static let timeout: Duration = .seconds(90)

    /// What Postgres' error about `ssl_ecdh_curve = secp384r` names.
    static var unknownCurve: String {
        get throws { try PostgresInstallation.chosen().major < 18 ? "secp384r" : "ssl_groups" }
    }

    /// Tests run one after the other and only they come here.
    nonisolated(unsafe) private static var clusters: [Mode: Cluster] = [:]

    /// Most stories hold in the mode that users get, `auto`. Some are about what only `off` lets happen:
    /// acknowledged writes that one member alone has.
    enum Mode: String { case auto, off }

    static func makeCluster(
        nodes: Int = 3, spares: Int = 0, placement: Placement = .best, lease: Duration = Arena.lease,
        settings: [String: String] = [:], database: String = "postgres"
    ) throws -> Cluster {
        let always = ["lease_duration": "\(Int(lease.seconds))s"]
        var options = Cluster.Options(
            nodes: nodes, spares: spares, placement: placement,
            settings: always.merging(settings) { $1 }, volumes: Machine.isRoot)
        options.database = database
        return try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
    }

    /// The shared cluster, whole: what an earlier test left cut or dead is repaired first.
    static func wholeCluster(_ mode: Mode = .auto) throws -> Cluster {
        if let cluster = clusters[mode] {
            try repair(cluster, mode)
            return cluster
        }
        let made = try makeCluster(spares: 1, settings: ["synchronous_mode": mode.rawValue])
        clusters[mode] = made
        try made.start()
        try untilReady(made, mode)
        return made
    }

    /// Ends the shared clusters, for a large one that needs the machine; the next test makes them anew.
    static func makeRoom() throws {
        while let (_, cluster) = clusters.popFirst() { try cluster.destroy() }
    }

    /// From then on a failover loses nothing, unless `mode` lets it.
    private static func untilReady(_ cluster: Cluster, _ mode: Mode) throws {
        try cluster.until(cluster.isWhole, within: timeout)
        if mode == .auto { try cluster.until(.counted(2), within: timeout) }
    }

    /// A test that left it broken has failed already; the next one deserves a sound cluster.
    private static func repair(_ cluster: Cluster, _ mode: Mode) throws {
        for node in cluster.nodes {
            // The agents that earlier tests have killed must not add up to a restart loop.
            try Files.removeDurably(node.stateDirectory + "/runs.json")
            try node.heal()
            node.signalEverything(SIGCONT)
            if node.agentPID == nil { try node.start() }
        }
        do {
            try untilReady(cluster, mode)
        } catch {
            clusters[mode] = nil
            try cluster.destroy()
            throw error
        }
    }

    static func untilPromisesAreOver(_ cluster: Cluster, lease: Duration) throws {
        try cluster.until("no node is bound any more by promises from before it started") {
            cluster.nodes.allSatisfy { $0.age.map { $0 > lease * 2 } == true }
        }
    }

    /// Runs a test on a cluster of its own whose lease outlasts the restart of an agent on any machine.
    static func trialWithLongestLease(_ body: (Cluster, Trial) throws -> Void) throws {
        // Born with a short one, which its agents wait out when they start.
        let cluster = try makeCluster(settings: ["heartbeat_interval": "200ms"])
        try trial(on: cluster, once: .counted(2)) { cluster, trial in
            try untilPromisesAreOver(cluster, lease: lease)
            let primary = try cluster.primary()
            try primary.order("config", "set", "lease_duration=60s")
            let isHeld = Condition("the primary holds the long lease") {
                ($0.leaseLeftMilliseconds ?? 0) > 30_000
            }
            try cluster.until(isHeld, seenBy: [primary], within: timeout)
            try body(cluster, trial)
        }
    }

    /// Runs a test on the whole shared cluster under load, with the watch looking for a second writer.
    static func trial(_ mode: Mode = .auto, _ body: (Cluster, Trial) throws -> Void) throws {
        let cluster = try wholeCluster(mode)
        try untilPromisesAreOver(cluster, lease: lease)
        try judged(cluster) { cluster, trial in
            try body(cluster, trial)
            try cluster.until(cluster.isWhole, within: timeout)
        }
    }

    /// The same on a cluster of its own, once that is `ready`; it is gone afterwards.
    static func trial(on cluster: Cluster, once ready: Condition, _ body: (Cluster, Trial) throws -> Void)
        throws
    {
        try cluster.start()
        try cluster.until(cluster.isWhole, within: timeout)
        try cluster.until(ready, within: timeout)
        try cluster.createDatabase()
        try judged(cluster, body)
        try cluster.destroy()
    }

    private static func judged(_ cluster: Cluster, _ body: (Cluster, Trial) throws -> Void) throws {
        let trial = try Trial(cluster)
        defer { trial.end() }
        let hasFailed = Mutex(false)
        let outcome = Result {
            // No issue matches, so each still fails the test.
            try withKnownIssue(isIntermittent: true) {
                try body(cluster, trial)
                trial.end()
                trial.expectOneWriter()
            } matching: { _ in
                hasFailed.withLock { $0 = true }
                return false
            }
        }
        if hasFailed.withLock({ $0 }) { Issue.record("logs: \(try cluster.keepLogs())") }
        try outcome.get()
    }
}

/// A writer through every node's 5432 and a watch at every node's 5433.
final class Trial {
    let cluster: Cluster
    let writer: Writer
    let watch: SingleWriterWatch
    private var hasEnded = false

    init(_ cluster: Cluster) throws {
        self.cluster = cluster
        // Some hundred writes a second in all, however many endpoints: other clusters share the cores.
        // Each standby takes 4 % of a 2 GHz core to receive and replay those, so a crowd gets fewer.
        let servers = max(cluster.nodes.count, cluster.spares.count)
        writer = Writer(through: cluster.entrances, every: Writer.beat * servers)
        watch = SingleWriterWatch(at: cluster.databaseEndpoints)
        try Writer.prepare(try cluster.primary().entrance)
        try writer.start()
        try watch.start()
        try cluster.until("the writers write") { writer.count > 50 }
    }

    func end() {
        if hasEnded { return }
        hasEnded = true
        writer.stop()
        watch.stop()
    }

    /// Waits until writes are acknowledged again, through whichever endpoint.
    func writesGoOn(within limit: Duration = Arena.timeout) throws {
        let before = writer.count
        try cluster.until("writes are acknowledged", within: limit) { writer.count > before + 20 }
    }

    /// Waits until each of the endpoints has acknowledged a write that was sent from now on.
    func writesGoOn(through endpoints: [Endpoint]) throws {
        let now = Moment.current
        try cluster.until("writes go on through \(endpoints.map(\.node))", within: Arena.timeout) {
            let served = writer.acknowledged.filter { $0.sent > now }.map(\.endpoint)
            return endpoints.allSatisfy { served.contains($0.node) }
        }
    }

    func expectOneWriter(sourceLocation: SourceLocation = #_sourceLocation) {
        let violations = watch.violations
        #expect(violations.isEmpty, "two writers", sourceLocation: sourceLocation)
        #expect(!watch.reigns.isEmpty, "the watch saw no writer at all", sourceLocation: sourceLocation)
    }

    /// Nothing acknowledged may be missing: what every switchover and every local restart owes.
    func expectNothingLost(sourceLocation: SourceLocation = #_sourceLocation) throws {
        let lost = try writer.lost(readingFrom: try cluster.primary().entrance)
        #expect(lost.isEmpty, "\(lost.count) acknowledged writes are lost", sourceLocation: sourceLocation)
    }

    /// Mode `off`: a lost primary takes along what it acknowledged and had not sent yet, and an isolated one
    /// what it acknowledges until its lease ends. Nothing older and nothing newer.
    func expectLossOnlyAround(_ fault: Moment, sourceLocation: SourceLocation = #_sourceLocation) throws {
        // On a busy machine a walsender may be seconds behind; a standby that lags by more is not promoted.
        let unsent: Duration = .seconds(10)
        let lost = try writer.lost(readingFrom: try cluster.primary().entrance)
        for write in lost {
            let when = "\((write.at - fault).seconds.rounded(toPlaces: 2)) s after the fault"
            #expect(
                write.at > fault - unsent, "lost although it was acknowledged \(when)",
                sourceLocation: sourceLocation)
            #expect(
                write.sent < fault + Arena.lease, "acknowledged without a lease, \(when)",
                sourceLocation: sourceLocation)
        }
    }
}

extension ClusterNode {
    /// Runs a command that must succeed, again for as long as its exit code says "try again".
    @discardableResult
    func order(_ words: String..., within limit: Duration = Arena.timeout) throws -> Tool.Outcome {
        let tryAgain: Int32 = 75
        let deadline = Moment.current + limit
        var outcome = try command(words, within: limit)
        while outcome.status == tryAgain, .current < deadline {
            pause(.milliseconds(200))
            outcome = try command(words, within: limit)
        }
        try #require(outcome.status == 0, "matriarch \(words): \(outcome.output)\(outcome.error)")
        return outcome
    }
}

extension Condition {
    static func counted(_ standbys: Int) -> Condition {
        Condition("\(standbys) standbys count for commits") {
            $0.writable && $0.synchronous.standbys.count == standbys
        }
    }
}

extension Trait where Self == ConditionTrait {
    static var requiresCluster: Self {
        .requiresPrograms("matriarchd", "matriarch", "matriarch-guard", "matriarch-proxy")
    }
}
