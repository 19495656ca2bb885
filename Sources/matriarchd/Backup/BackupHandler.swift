import Backup
import Control
import Platform
import Postgres
import Supervision

/// Handles `matriarch backup create` and `matriarch backup list`, which may be run on any member.
final class BackupHandler: PeerService {
    /// A request to the primary's agent. `read` makes it reread the repositories' catalogs, and `timelines`
    /// makes it check only which timelines they hold. `backup` requests a backup, or polls for its progress.
    enum BackupPeerQuestion: PeerText {
        case read, timelines
        case backup(BackupScheduler.BackupRequest)

        init?(_ text: String) {
            let backup = JSON.read(BackupScheduler.BackupRequest.self, from: text.utf8).map(Self.backup)
            guard let known = backup ?? ["read": .read, "timelines": .timelines][text] else { return nil }
            self = known
        }

        var text: String {
            get throws {
                switch self {
                case .read: "read"
                case .timelines: "timelines"
                case .backup(let ticket): try JSON.text(of: ticket)
                }
            }
        }
    }

    private static let notConfigured = "backups are not set up: see `matriarch backup configure --help`"
    private static let pollInterval = Duration.milliseconds(250)
    /// How long `backup create` waits while the cluster has no primary.
    private static let timeout = Duration.seconds(60)
    private static let answerTimeout = Duration.seconds(2)

    private let keepers: [BackupScheduler]
    /// The `backup list` calls that wait for the next read of the repositories. One read answers all calls
    /// that arrived before it began.
    private var listeners: [ControlCall] = []
    private var listing: BackgroundJob?

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, clock: ClockWatch) {
        keepers = RepositoryOrdinal.allCases.map { BackupScheduler($0, node: node, loop: loop, clock: clock) }
        (keepers[0].other, keepers[1].other) = (keepers[1], keepers[0])
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.backup) { [keepers] question, reply in
            switch question {
            case .backup(let ticket): reply(keepers[ticket.rank == .second ? 1 : 0].progress(of: ticket))
            case .read:
                for keeper in keepers { keeper.readAgain() }
                reply(nil)
            case .timelines:
                var looks = keepers.count
                for keeper in keepers {
                    keeper.lookForTimelines {
                        looks -= 1
                        if looks == 0 { reply(nil) }
                    }
                }
            }
        }
    }

    func handle(_ call: ControlCall) {
        guard node.document != nil else { return call.fail(.tryAgain, "this node is in no cluster yet") }
        if call.command == .backupList {
            listeners.append(call)
            return list()
        }
        let word = call.arguments[.type] ?? BackupCatalog.Kind.full.rawValue
        guard let kind = BackupCatalog.Kind(rawValue: word) else {
            return call.fail(.usage, "--type must be full, diff or incr, not '\(word)'")
        }
        // Backups may have been configured a moment ago through another member, so this node waits briefly
        // for that change before it refuses the command.
        guard node.document?.backup == nil else { return create(kind, for: call) }
        loop.after(Self.pollInterval * 2) { [self] in create(kind, for: call) }
    }

    /// Asks the primary to check the repositories for timelines that a copy of this cluster has archived.
    /// This is done before a switchover, so that the new timeline does not reuse such a number. A repository
    /// that does not answer delays the switchover by two seconds.
    func lookForTimelines(_ done: @escaping () -> Void) {
        guard node.document?.backup != nil else { return done() }
        var pending: (() -> Void)? = done
        loop.after(Self.answerTimeout) { pending.take()?() }
        peers.ask(node.openPrimary, PeerRequests.backup, .timelines, within: Self.answerTimeout) { _ in
            pending.take()?()
        }
    }

    /// Lets each repository's `BackupScheduler` react to changes in the node's state. The agent calls this
    /// after every event that the node handles, so it must be cheap.
    func follow() { for keeper in keepers { keeper.follow() } }

    /// Cancels all backup work, because the agent is about to exit.
    func stop() {
        for keeper in keepers { keeper.stop() }
        listing?.cancel()
    }

    // MARK: backup create

    /// Takes a backup in each configured repository, one after the other. The second backup is taken even if
    /// the first has failed.
    private func create(_ kind: BackupCatalog.Kind, for call: ControlCall) {
        guard node.document?.backup != nil else { return call.fail(.refused, Self.notConfigured) }
        func conclude(_ first: BackupProgress, _ second: BackupProgress?) {
            let named = [
                (second == nil ? "" : " into the first repository", first),
                (" into the second repository", second),
            ]
            let failures = named.compactMap { place, progress in
                progress?.failure.map { "the backup on \(progress?.member ?? "")\(place) failed: \($0)" }
            }
            guard failures.isEmpty else { return call.fail(.refused, failures.joined(separator: "; ")) }
            var last = first
            last.second = second?.label
            call.reply(last)
        }
        create(kind, in: .first, for: call) { [self] first in
            guard node.document?.backups(.second) != nil else { return conclude(first, nil) }
            create(kind, in: .second, for: call) { conclude(first, $0) }
        }
    }

    /// Requests a backup in one repository from the primary, and sends the client the progress until the
    /// backup ends. After a change of primary, the same request goes to the new primary, which queues it
    /// again.
    private func create(
        _ kind: BackupCatalog.Kind, in rank: RepositoryOrdinal, for call: ControlCall,
        _ ended: @escaping (BackupProgress) -> Void
    ) {
        var ticket = BackupScheduler.BackupRequest(id: SecureRandom.password(), kind: kind, rank: rank)
        var deadline = Deadline.after(Self.timeout)
        peers.poll(PeerRequests.backup, within: Self.answerTimeout) { [node] in
            (node.openPrimary, .backup(ticket))
        } heard: { [node] answer, _ in
            let progress = answer.flatMap(\.self) ?? BackupProgress(.withoutPrimary)
            if progress.stage != .withoutPrimary { deadline = Deadline.after(Self.timeout) }
            switch progress.stage {
            case .done, .failed: ended(progress)
            case _ where node.document?.backups(rank) == nil: call.fail(.refused, Self.notConfigured)
            case .withoutPrimary where deadline.isPast:
                call.fail(
                    .tryAgain,
                    "no primary has accepted writes for a minute: see `matriarch status`. If a backup "
                        + "had begun, the next primary resumes it")
            case .withoutPrimary, .queued, .starting, .copying, .finishing:
                if progress.stage == .copying || progress.stage == .finishing { ticket.isRenewed = true }
                call.send(progress)
                return progress.stage == .finishing ? Self.pollInterval / 5 : Self.pollInterval
            }
            return nil
        }
    }

    // MARK: backup list

    private func list() {
        guard listing == nil, !listeners.isEmpty else { return }
        let (calls, status) = (listeners, node.status())
        listeners = []
        guard let document = node.document, document.backup != nil else {
            for call in calls { call.fail(.refused, Self.notConfigured) }
            return
        }
        let cluster = BackupCatalog.ClusterHistoryContext(document, archived: status.archive?.upTo)
        let policies = document.repositories.compactMap { document.backups($0)?.policy }
        let instance = node.configuration.postgresInstance
        let job = BackgroundJob("backup-list", on: loop)
        listing = job
        job.run {
            policies.map { policy in
                Result {
                    try BackupCatalog.read(
                        policy, instance, cluster: cluster, scratchName: "pgbackrest-list", withFormer: true
                    ) { job.isWanted }
                }
            }
        } then: { [self] result in
            listing = nil
            answer(calls, result.get { [.failure($0)] }, status)
            list()
        }
    }

    private func answer(
        _ calls: [ControlCall], _ results: [Result<BackupCatalog, any Error>], _ status: StatusReport
    ) {
        let reports = zip(results, status.repositories.map(\.backup)).map { result, backup in
            var catalog = (try? result.get()) ?? BackupCatalog()
            catalog.handleRestoreTestResult(backup.verification)
            var report = BackupListReport(
                catalog, backup, archive: status.archive, at: WallClock.now().seconds)
            let (found, known) = (catalog.record, backup.record)
            if case .failure(let error) = result {
                (report.unreadable, report.next) = ("\(error)", nil)
            } else if found.gap != known?.gap || found.newest != known?.newest
                || found.foreignTimelines != known?.foreignTimelines
            {
                peers.ask(node.openPrimary, PeerRequests.backup, .read) { _ in }
            }
            return report
        }
        let failures = reports.compactMap(\.unreadable)
        for call in calls {
            if failures.count == reports.count {
                call.fail(.refused, failures.joined(separator: "; "))
            } else {
                call.reply(BackupListReports(reports[0], second: reports.dropFirst().first))
            }
        }
    }
}
