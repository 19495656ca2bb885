import Config
import Consensus
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// Queries the members' Postgres for what commands need beyond the members' reports. Each member queries its
/// own Postgres, on a short-lived thread.
final class Inquiries {
    /// The time for a query to Postgres. A question to a peer gets twice as long.
    private static let budget = Duration.seconds(1)
    /// The limit of threads, which is needed because any user may run `config show`.
    private static let mostAtOnce = 8

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    private var running = 0

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        self.node = node
        self.loop = loop
        self.peers = peers
    }

    /// The settings of each data member that answers.
    func settings(_ done: @escaping (SettingsComparison) -> Void) {
        guard let document = node.document else { return done(SettingsComparison()) }
        let holders = document.members.filter { $0.kind == .data }.map(\.id)
        let me = node.configuration.nodeName
        ownSettings { [peers] own in
            peers.ask(.settings, only: holders, within: Inquiries.budget * 2) { answers, _ in
                var told = [me: own]
                for answer in answers { told[answer.member.name] = Inquiries.decoded(answer) }
                let members = holders.map { ($0.name, told[$0.name] ?? nil) }
                done(
                    SettingsComparison(
                        shared: document.postgresSettings, members: members,
                        hasBackups: document.backup != nil))
            }
        }
    }

    /// What a switchover from the open primary would reset, in sentences.
    func unlogged(_ done: @escaping ([String]) -> Void) {
        guard let primary = node.openPrimary else { return done([]) }
        let unknown = [
            "unlogged tables, which a switchover empties, were not looked for: "
                + "\(primary) did not answer in time"
        ]
        if primary.name == node.configuration.nodeName { return ownUnlogged { done($0 ?? unknown) } }
        peers.ask(.unlogged, only: [primary], within: Inquiries.budget * 2) { answers, _ in
            done(answers.first.flatMap(Inquiries.decoded) ?? unknown)
        }
    }

    /// The answer is nil when Postgres can't be queried.
    func ownSettings(_ done: @escaping ([MemberSetting]?) -> Void) {
        ask({ try $0.memberSettings(within: Inquiries.budget) }, done)
    }

    func ownTunedSettings(_ done: @escaping ([TunedSetting]?) -> Void) {
        ask({ try $0.tunedSettings(within: Inquiries.budget) }, done)
    }

    func ownUnlogged(_ done: @escaping ([String]?) -> Void) {
        ask({ $0.unloggedWarnings(within: Inquiries.budget) }, done)
    }

    private static func decoded<Item: Decodable>(_ answer: PeerQuestions.Answer) -> [Item]? {
        try? JSONDecoder().decode([Item].self, from: Data(answer.text.utf8))
    }

    private func ask<Answer: Sendable>(
        _ question: @escaping @Sendable (PostgresInstance) throws -> Answer,
        _ done: @escaping (Answer?) -> Void
    ) {
        guard node.configuration.nodeKind == .data, running < Inquiries.mostAtOnce else {
            return done(nil)
        }
        let instance = node.configuration.postgresInstance
        let conclude = { (result: Result<Answer, any Error>?) in
            do { done(try result?.get()) } catch {
                Log.info("the agent can't query Postgres", [("error", "\(error)")])
                done(nil)
            }
        }
        do {
            let worker = try WorkerThread(name: "inquiry", loop: loop, capacity: 2)
            defer { worker.stop(join: false) }
            // A disk that hangs keeps the thread, and nobody waits for it.
            try worker.submit(
                { Result { try question(instance) } },
                until: BootClock.now() + (Inquiries.budget * 1.5).nanoseconds, then: conclude)
            // The thread counts until it gets here, however long after the timeout that is.
            try worker.submit({}, then: { [weak self] in self?.running -= 1 })
            running += 1
        } catch { conclude(.failure(error)) }
    }
}
