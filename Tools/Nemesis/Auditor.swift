internal import FoundationEssentials
internal import Lab

/// Asks the cluster how it is, tries whether that is true, and notes both for `HealthJudge`.
final class Auditor {
    private struct Status: Decodable {
        struct Member: Decodable {
            var name: String
            var ready: Bool?
        }

        var term: Int
        var primary: String?
        var writable: Bool
        var members: [Member]
    }

    private struct Explanation: Decodable {
        struct Loss: Decodable {
            var lost: [String]
            var outcome: String
            var successors: [String]
            var text: String
        }

        var primary: String?
        var nextLosses: [Loss]
    }

    /// An ordinary role, as applications have.
    static let role = "shop"
    private static let password = "herd-shop"
    /// A new client's timeout, for the login and for the write.
    private static let timeout = Duration.seconds(15)
    /// How long an audit waits for a cluster that repairs itself.
    private static let selfRepair = Duration.seconds(15)

    private let scene: Scene
    private let history: History
    private let rootCertificate: String
    private var cluster: Cluster { scene.cluster }

    /// - Parameter rootCertificate: the file by which new clients verify the server.
    init(_ scene: Scene, _ history: History, rootCertificate: String) {
        (self.scene, self.history, self.rootCertificate) = (scene, history, rootCertificate)
    }

    func prepare(_ session: Session) throws {
        try session.run(
            """
            create role \(Self.role) login password '\(Self.password)' in role pg_monitor;
            create table nemesis_visits (node text not null); grant insert on nemesis_visits to \(Self.role)
            """)
    }

    // MARK: What the cluster says

    /// What `status --check` says against the cluster; nil when it exits with 0.
    func refusal(of node: ClusterNode) -> String? { check(node).reason }

    private func check(_ node: ClusterNode) -> (reason: String?, status: Status?) {
        let answer = node.answer(to: ["status", "--check", "--json"], within: .seconds(30))
        return (answer.refusal, decode(answer.output))
    }

    /// Nil when the command has printed a refusal instead.
    private func decode<Value: Decodable>(_ json: String) -> Value? {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try? decoder.decode(Value.self, from: Data(json.utf8))
    }

    // MARK: What clients find

    private func login(through node: ClusterNode) throws(SessionError) -> Session {
        var endpoint = node.entrance
        (endpoint.user, endpoint.password, endpoint.rootCertificate) = (
            Self.role, Self.password, rootCertificate
        )
        return try Session(endpoint, within: Self.timeout)
    }

    /// A new login over TLS through each node, and a write that loads a library.
    private func failuresOfNewClients(through nodes: [ClusterNode]) -> [String] {
        var failures: [String: [String]] = [:]
        for node in nodes {
            let write = "do $$ begin insert into nemesis_visits values ('\(node.name)'); end $$"
            do { try login(through: node).run(write, within: Self.timeout) } catch {
                failures["\(error)", default: []].append(node.name)
            }
        }
        return failures.map { "through \($1.joined(separator: ", ")): \($0)" }.sorted()
    }

    /// A machine that was removed, or has not joined yet, is no way in.
    private func members(in status: Status?) -> [ClusterNode] {
        cluster.nodes.filter { node in status?.members.contains { $0.name == node.name } ?? true }
    }

    private func hasSynchronousStandby(through node: ClusterNode) -> Bool {
        let question =
            "select count(*) > 0 from pg_stat_replication "
            + "where state = 'streaming' and sync_state in ('sync', 'quorum')"
        return (try? login(through: node).value(question)) == "t"
    }

    // MARK: Audits

    /// - Returns: whether the node says that all is well.
    @discardableResult
    func look(on node: ClusterNode) -> Bool {
        let at = history.now
        let before = check(node)
        var look = Fact.Look(node: node.name, at: at, isGreen: before.reason == nil)
        if look.isGreen { look.failures = failuresOfNewClients(through: members(in: before.status)) }
        if !look.failures.isEmpty, let after = check(node).status {
            look.wasOvertaken = after.term != before.status?.term || after.primary != before.status?.primary
        }
        history.note(.look(look))
        return look.isGreen
    }

    /// Looks at once, and on one node after the other until the cluster must have noticed every change.
    ///
    /// - Parameters:
    ///   - isHurried: has the members check at once, instead of waiting until they do so by themselves.
    ///   - awaitsGreen: goes on for a while if the cluster is not green.
    func audit(beginningOn first: ClusterNode, isHurried: Bool, awaitsGreen: Bool) {
        look(on: first)
        if isHurried, history.now < HealthJudge.endOfGrace(history.facts) {
            let began = history.now
            // A failed check is exit code 1; a release without the command has another.
            let status = first.answer(to: ["checks", "--now"], within: .seconds(60)).status
            if status == 0 || status == 1 { history.note(.checked(began: began)) }
        }
        let graceEnds = HealthJudge.endOfGrace(history.facts)
        let end = Moment.current + .microseconds(max(0, graceEnds - history.now)) + Self.selfRepair
        while true {
            let counts = history.now >= graceEnds
            let isGreen = cluster.nodes.map { look(on: $0) }.allSatisfy { $0 }
            if counts, isGreen || !awaitsGreen || .current > end { return }
            pause(.seconds(1))
        }
    }

    /// Takes a machine's power if `explain` says that writes go on without it, and waits for that.
    ///
    /// A cluster that is not green is believed only if it calls the remaining primary ready.
    func inflictLoss(of victim: ClusterNode, asking node: ClusterNode) throws {
        let at = history.now
        let explanation: Explanation? = decode(
            node.answer(to: ["explain", "--json"], within: .seconds(30)).output)
        let (reason, status) = check(node)
        let promise = explanation?.nextLosses.first { $0.lost.contains(victim.name) }
        let successor = promise?.successors.first ?? explanation?.primary
        guard let promise, promise.outcome != "writes_stop",
            reason == nil || status?.members.first(where: { $0.name == successor })?.ready == true
        else {
            printLine(
                "           the loss of \(victim.name) is not promised: \(reason ?? promise?.text ?? "")")
            return
        }
        history.note(Mark(mark: "power", at: history.now, nodes: [victim.name], what: promise.text))
        printLine("           \(scene.called(victim)) loses its power: \(promise.text)")
        try scene.losePower(of: victim)
        let others = members(in: status).filter { $0 !== victim }
        var loss = Fact.Loss(
            node: victim.name, at: at, promise: promise.text,
            owesStandby: reason == nil && others.count > 1)
        wait {
            loss.failures = failuresOfNewClients(through: others)
            loss.hasSynchronousStandby =
                loss.failures.isEmpty && others.contains(where: hasSynchronousStandby)
            return loss.hasSynchronousStandby || (loss.failures.isEmpty && !loss.owesStandby)
        }
        history.note(.loss(loss))
    }

    /// Waits until every node says that all is well, and new clients agree.
    ///
    /// - Returns: whether that has happened.
    func awaitRecovery() -> Bool {
        var failures: [String] = []
        wait {
            failures = cluster.nodes.compactMap { node in refusal(of: node).map { "\(node.name) says: \($0)" }
            }
            if failures.isEmpty { failures = failuresOfNewClients(through: cluster.nodes) }
            return failures.isEmpty
        }
        history.note(.recovery(Fact.Recovery(at: history.now, failures: failures)))
        return failures.isEmpty
    }

    private func wait(until holds: () -> Bool) {
        let end = Moment.current + Scene.limit
        while !holds(), .current < end { pause(.milliseconds(500)) }
    }
}

extension ClusterNode {
    /// How a command has ended.
    struct Answer {
        /// Nil when it did not end in time.
        var status: Int32?
        var output = ""
        /// Nil for exit code 0.
        var refusal: String?
    }

    /// Runs `matriarch` on this node's machine.
    func answer(to words: [String], within limit: Duration) -> Answer {
        do {
            let outcome = try commandWithVolume(words, within: limit)
            let lines = outcome.output.split(whereSeparator: \.isNewline)
            let obstacles = lines.filter { $0.hasPrefix("obstacle") }
            let said =
                (outcome.error.isEmpty ? lines : obstacles + outcome.error.split(whereSeparator: \.isNewline))
                .suffix(4).joined(separator: " | ")
            let refusal = outcome.status == 0 ? nil : "exit code \(outcome.status): \(said.prefix(600))"
            return Answer(status: outcome.status, output: outcome.output, refusal: refusal)
        } catch {
            return Answer(refusal: "\(error)")
        }
    }
}
