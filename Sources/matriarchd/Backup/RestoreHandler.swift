import Backup
import Control
import Platform
import Postgres
import Supervision

/// Prepares a restore: asks the primary to archive its newest WAL, and tells the `matriarch restore` command
/// where the repository is. The command performs the restore in its own process.
final class RestoreHandler: PeerService {
    /// The maximum number of restores that the primary prepares concurrently. Each uses a thread and a
    /// Postgres connection.
    private static let mostAtOnce = 4
    /// How long to wait for a new primary to archive the WAL that earlier primaries left unarchived.
    private static let catchingUp = Duration.seconds(15)
    private static let pollInterval = Duration.milliseconds(200)

    /// The primary's reply: the current WAL position as a restore target, or the reason why it can't provide
    /// one.
    struct RestorePointReply: Codable {
        var mark: CurrentRestorePoint?
        var refusal: String?
    }

    private let limit = BackgroundJob.ConcurrencyLimit(mostAtOnce)

    override init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.restore) { [unowned self] _, reply in mark(reply) }
    }

    func handle(_ call: ControlCall) {
        guard let rank = rank(for: call, otherwise: node.document?.bestRepositoryForRestore ?? .first) else {
            return
        }
        prepare(rank) { [node] source in
            guard var source else { return call.fail(.refused, Self.noBackups) }
            let other = node.document?.backups(rank == .first ? .second : .first)
            if call.arguments[.from] == nil { source.otherLocation = other?.policy.repository.location }
            call.reply(source)
        }
    }

    static let noBackups = "the cluster has no backups: set them up with matriarch backup configure"

    /// Returns the repository that `--from` selects, or `usual` if the flag is absent. If the flag's value
    /// can't be used, fails the call and returns nil.
    func rank(for call: ControlCall, otherwise usual: RepositoryOrdinal) -> RepositoryOrdinal? {
        guard let word = call.arguments[.from] else { return usual }
        guard let rank = RepositoryOrdinal(rawValue: word) else {
            call.fail(.usage, "--from must be first or second, not '\(word)'")
            return nil
        }
        guard rank == .second, node.document?.backups(rank) == nil else { return rank }
        call.fail(.refused, "the cluster has no second repository: see `matriarch backup configure --help`")
        return nil
    }

    /// Asks the primary to archive its newest WAL, and collects what a restore from the repository `rank`
    /// needs.
    ///
    /// - Parameter done: receives the result, or nil if that repository is not configured.
    func prepare(_ rank: RepositoryOrdinal, _ done: @escaping (RestoreSource?) -> Void) {
        guard node.document?.backup != nil else { return done(nil) }
        askPrimary { [node] answer in
            guard let document = node.document, let repository = document.backups(rank)?.policy.repository
            else {
                return done(nil)
            }
            var source = RestoreSource(repository, of: document)
            (source.rank, source.mark, source.whyNoMark) = (rank, answer.mark, answer.refusal)
            done(source)
        }
    }

    private func askPrimary(_ done: @escaping (RestorePointReply) -> Void) {
        guard let primary = node.openPrimary else {
            return done(RestorePointReply(refusal: "the cluster has no primary that accepts writes"))
        }
        // The second request makes the primary archive its newest WAL, and so has a long timeout. A quick
        // request first tests whether the primary's agent answers at all.
        peers.ask(primary, PeerRequests.clock, "", within: .seconds(3)) { [peers] clock in
            let silence = RestorePointReply(refusal: "the agent of the primary, \(primary), does not answer")
            if clock == nil { return done(silence) }
            let limit = CurrentRestorePoint.timeout + Self.catchingUp + .seconds(5)
            peers.ask(primary, PeerRequests.restore, "", within: limit) { done($0 ?? silence) }
        }
    }

    private func mark(_ done: @escaping (RestorePointReply) -> Void) {
        let (me, instance) = (node.me, node.configuration.postgresInstance)
        guard node.openPrimary == me else {
            return done(RestorePointReply(refusal: "\(me) is not the primary any more"))
        }
        if limit.isReached {
            return done(
                RestorePointReply(
                    refusal: "the primary \(me) can't archive its newest WAL now, because it is already "
                        + "preparing \(Self.mostAtOnce) other restores"))
        }
        BackgroundJob("restore", on: loop).run(limit: limit, { try CurrentRestorePoint(on: instance) }) {
            [self] in
            switch $0 {
            case .failure(let error): done(RestorePointReply(refusal: "\(me): \(error)"))
            case .success(let mark) where mark.failure != nil: done(RestorePointReply(mark: mark))
            case .success(let mark):
                awaitFormerWAL(until: .after(Self.catchingUp)) { done(RestorePointReply(mark: mark)) }
            }
        }
    }

    /// Calls `done` once the WAL of earlier timelines is archived up to this primary's promotion, or at the
    /// deadline. The wait is needed because Postgres' archiver handles only this primary's own WAL. WAL that
    /// is still missing at the deadline shows up as a gap in the archive.
    private func awaitFormerWAL(until deadline: Deadline, _ done: @escaping () -> Void) {
        let timeline = node.document?.primary?.timeline
        guard let fork = node.document?.lineages.last(where: { $0.timeline == timeline })?.switchLSN,
            !deadline.isPast
        else { return done() }
        if let upTo = node.status().archive?.upTo, upTo.timeline == timeline, upTo.lsn >= fork {
            return done()
        }
        loop.after(Self.pollInterval) { [weak self] in
            self?.awaitFormerWAL(until: deadline, done)
        }
    }
}
