import Backup
import Config
import Control
import Platform
import Postgres
import Supervision

/// Serves `matriarch backup create` and `matriarch backup list` on any member.
final class BackupHandler {
    /// Ask the primary to read the repository now, or only its timelines. Every other question is a ticket,
    /// as JSON.
    private static let (readAgain, timelines) = ("read", "timelines")
    private static let notConfigured = "backups are not set up: see `matriarch backup configure --help`"
    private static let pollInterval = Duration.milliseconds(250)
    /// How long the cluster may be without a primary.
    private static let timeout = Duration.seconds(60)
    private static let answerTimeout = Duration.seconds(2)

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    private let keeper: BackupKeeper
    /// One reading answers all who asked before it began.
    private var listeners: [ControlCall] = []
    private var listing: BackgroundJob?

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
        keeper = BackupKeeper(node: node, loop: loop)
        peers.serve(PeerRequests.backup) { [keeper] question, reply in
            if question == Self.timelines { return keeper.lookForTimelines { reply(nil) } }
            if question == Self.readAgain { keeper.readAgain() }
            reply(JSON.read(BackupKeeper.Ticket.self, from: question.utf8).map(keeper.progress))
        }
    }

    func take(_ call: ControlCall) {
        guard node.document != nil else { return call.fail(.tryAgain, "this node is in no cluster yet") }
        if call.command == .backupList {
            listeners.append(call)
            return list()
        }
        let word = call.arguments["type"] ?? BackupCatalog.Kind.full.rawValue
        guard let kind = BackupCatalog.Kind(rawValue: word) else {
            return call.fail(.usage, "--type must be full, diff or incr, not '\(word)'")
        }
        // The policy may have been committed a moment ago, on another member.
        guard node.document?.backup == nil else { return create(kind, for: call) }
        loop.after(Self.pollInterval * 2) { [self] in create(kind, for: call) }
    }

    /// Before a switchover: the next timeline must not be one that a copy has archived. A repository that
    /// does not answer delays the switchover by two seconds.
    func lookForTimelines(_ done: @escaping () -> Void) {
        guard node.document?.backup != nil else { return done() }
        var pending: (() -> Void)? = done
        loop.after(Self.answerTimeout) { pending.take()?() }
        peers.ask(node.openPrimary, PeerRequests.backup, Self.timelines, within: Self.answerTimeout) { _ in
            pending.take()?()
        }
    }

    /// Called after each step of the node, so it must cost next to nothing.
    func follow() { keeper.follow() }

    /// The agent is about to exit.
    func stop() {
        keeper.stop()
        listing?.cancel()
    }

    // MARK: backup create

    /// Sends the client the progress until the backup has ended. A new primary queues the ticket anew.
    private func create(_ kind: BackupCatalog.Kind, for call: ControlCall) {
        guard node.document?.backup != nil else { return call.fail(.refused, Self.notConfigured) }
        var ticket = BackupKeeper.Ticket(id: SecureRandom.password(), kind: kind)
        var deadline = Deadline.after(Self.timeout)
        peers.poll(PeerRequests.backup, within: Self.answerTimeout) { [node] in
            (node.openPrimary, (try? JSON.text(of: ticket)) ?? "")
        } heard: { [node] answer, _ in
            let progress = answer.flatMap(\.self) ?? BackupProgress(.withoutPrimary)
            if progress.stage != .withoutPrimary { deadline = Deadline.after(Self.timeout) }
            switch progress.stage {
            case .done: call.reply(progress)
            case .failed:
                call.fail(
                    .refused, "the backup on \(progress.member ?? "") failed: \(progress.failure ?? "")")
            case _ where node.document?.backup == nil: call.fail(.refused, Self.notConfigured)
            case .withoutPrimary where Deadline.isPast(deadline):
                call.fail(
                    .tryAgain,
                    "no primary has been open for a minute: see `matriarch status`. The next one takes "
                        + "up a backup that had begun")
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
        guard let document = node.document, let policy = document.backup, let backup = status.backup else {
            for call in calls { call.fail(.refused, Self.notConfigured) }
            return
        }
        let cluster = BackupCatalog.Cluster(document, archived: status.archive?.upTo)
        let instance = node.configuration.postgresInstance
        let job = BackgroundJob("backup-list", on: loop)
        listing = job
        job.run {
            try BackupCatalog.read(
                policy, instance, cluster: cluster, scratchName: "pgbackrest-list", withFormer: true
            ) { job.isWanted }
        } then: { [self] result in
            listing = nil
            switch result {
            case .failure(let error): for call in calls { call.fail(.refused, "\(error)") }
            case .success(let catalog):
                let report = CatalogReport(
                    catalog, backup, archive: status.archive, at: WallClock.now().seconds)
                for call in calls { call.reply(report) }
                let (found, known) = (catalog.record, backup.record)
                if found.gap != known?.gap || found.newest != known?.newest
                    || found.foreignTimelines != known?.foreignTimelines
                {
                    peers.ask(node.openPrimary, PeerRequests.backup, Self.readAgain) { _ in }
                }
            }
            list()
        }
    }
}
