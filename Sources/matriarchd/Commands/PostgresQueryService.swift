import Config
import Consensus
import Platform
import Postgres
import Supervision

/// Queries Postgres on the members for information that commands need but that the regular status reports
/// lack. Each member queries its own Postgres, on a short-lived thread.
final class PostgresQueryService: PeerService {
    /// The time allowed for a query to Postgres. A request to another member may take twice as long.
    private static let budget = Duration.seconds(1)

    /// The limit on concurrent queries. It is needed because any local user may run `matriarch config show`.
    private let limit = BackgroundJob.ConcurrencyLimit(8)

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.settings) { [unowned self] _, reply in
            query({ try $0.memberSettings(within: Self.budget) }, reply)
        }
        peers.serve(PeerRequests.switchoverWarnings) { [unowned self] _, reply in
            query({ $0.switchoverWarnings(within: Self.budget) }, reply)
        }
    }

    /// Collects the Postgres parameters of each data member that answers, for comparison with the
    /// cluster-wide settings.
    func settings(_ done: @escaping (SettingsComparison) -> Void) {
        guard let document = node.document else { return done(SettingsComparison()) }
        let holders = node.dataMembers
        peers.askAll(holders, PeerRequests.settings, "", within: Self.budget * 2) { answers in
            let members = holders.map { ($0.name, answers[$0] ?? nil) }
            done(
                SettingsComparison(
                    shared: document.postgresSettings, members: members, hasBackups: document.backup != nil))
        }
    }

    /// Asks the primary which work a switchover would cut and which unlogged relations it would empty, and
    /// passes the resulting warnings to `done`.
    ///
    /// - Parameter tries: How often a check that does not finish is begun. Such a check bars a switchover.
    func switchoverWarnings(tries: Int = 3, _ done: @escaping ([String]) -> Void) {
        guard let primary = node.openPrimary else { return done([]) }
        peers.ask(primary, PeerRequests.switchoverWarnings, "", within: Self.budget * 2) { [self] answer in
            let warnings =
                answer.flatMap(\.self) ?? [
                    UnloggedTableWarning.unchecked("\(primary) did not answer in time")
                ]
            guard tries > 1, warnings.contains(where: UnloggedTableWarning.isUnchecked) else {
                return done(warnings)
            }
            switchoverWarnings(tries: tries - 1, done)
        }
    }

    /// Passes the warnings about the unlogged tables that a switchover would empty to `done`.
    func unloggedLosses(tries: Int = 3, _ done: @escaping ([String]) -> Void) {
        switchoverWarnings(tries: tries) { done($0.filter(UnloggedTableWarning.matches)) }
    }

    func ownTunedSettings(_ done: @escaping ([TunedSetting]?) -> Void) {
        query({ try $0.tunedSettings(within: Self.budget) }, done)
    }

    /// Runs `question` against the local Postgres on a background thread. `done` gets nil if Postgres can't
    /// be queried.
    private func query<Answer: Sendable>(
        _ question: @escaping @Sendable (PostgresInstance) throws -> Answer,
        _ done: @escaping (Answer?) -> Void
    ) {
        guard node.configuration.nodeKind == .data, !limit.isReached else { return done(nil) }
        let instance = node.configuration.postgresInstance
        BackgroundJob("inquiry", on: loop).run(within: Self.budget * 1.5, limit: limit) {
            try question(instance)
        } then: { result in
            do { done(try result.get()) } catch {
                Log.info("the agent can't query Postgres", [("error", "\(error)")])
                done(nil)
            }
        }
    }
}
