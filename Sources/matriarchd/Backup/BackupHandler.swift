import Config
import Consensus
import Control
import FoundationEssentials
import Platform
import Postgres
import Supervision

/// Serves `matriarch backup create` and `matriarch backup list` on any member.
final class BackupHandler {
    /// Ask the primary to read the repository now, or only its timelines. Every other question is a ticket,
    /// as JSON.
    private static let (readAgain, timelines) = ("read", "timelines")
    private static let notConfigured = "backups are not set up: see `matriarch backup configure --help`"
    /// In nanoseconds: the time between two questions to the primary, and how long it may stay away.
    private static let pollInterval: Int64 = 250_000_000
    private static let patience: Int64 = 60_000_000_000

    private let node: any NodeView
    private let loop: EventLoop
    private let peers: PeerQuestions
    private let keeper: BackupKeeper
    /// One reading answers all who asked before it began.
    private var listeners: [ControlCall] = []
    private var listing: BackupJob?

    /// Hands a command to the node. `Agent` sets it before anything else is called.
    var request: NodeRequest {
        get { keeper.request }
        set { keeper.request = newValue }
    }

    init(node: any NodeView, loop: EventLoop, peers: PeerQuestions) {
        (self.node, self.loop, self.peers) = (node, loop, peers)
        keeper = BackupKeeper(node: node, loop: loop)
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
        loop.at(BootClock.now() + 2 * Self.pollInterval) { [self] in create(kind, for: call) }
    }

    func answerPeer(_ matter: String, _ say: @escaping (String) -> Void) {
        if matter == Self.readAgain {
            keeper.readAgain()
            return say("")
        }
        if matter == Self.timelines { return keeper.lookForTimelines { say("") } }
        guard let ticket = try? JSONDecoder().decode(BackupKeeper.Ticket.self, from: Data(matter.utf8)),
            let json = try? ControlCall.json(keeper.progress(of: ticket))
        else { return }
        say(String(decoding: json, as: UTF8.self))
    }

    /// Before a switchover: the next timeline must not be one that a copy has archived. A repository that
    /// does not answer delays the switchover by two seconds.
    func lookForTimelines(_ done: @escaping () -> Void) {
        guard node.document?.backup != nil else { return done() }
        var pending: (() -> Void)? = done
        loop.at(BootClock.now() + 2_000_000_000) { pending.take()?() }
        askPrimary(Self.timelines) { _ in pending.take()?() }
    }

    /// Called after each step of the node, so it must cost next to nothing.
    func follow() { keeper.follow() }

    /// The agent is about to exit.
    func stop() {
        keeper.stop()
        listing?.cancel()
    }

    /// Asks whoever is the open primary, which may be this member. Nil means that none answers.
    private func askPrimary(_ matter: String, _ done: @escaping (String?) -> Void) {
        guard let primary = node.openPrimary else { return done(nil) }
        if primary == node.settings.member.id { return answerPeer(matter, done) }
        peers.ask(.backup, about: matter, only: [primary], within: .seconds(2)) { answers, _ in
            done(answers.first?.text)
        }
    }

    // MARK: backup create

    private func create(_ kind: BackupCatalog.Kind, for call: ControlCall) {
        watch(
            BackupKeeper.Ticket(id: SecureRandom.password(), kind: kind), for: call, heardAt: BootClock.now())
    }

    /// Sends the client the progress until the backup has ended. A new primary queues the ticket anew.
    private func watch(_ ticket: BackupKeeper.Ticket, for call: ControlCall, heardAt: Int64) {
        guard node.document?.backup != nil else { return call.fail(.refused, Self.notConfigured) }
        guard let question = try? ControlCall.json(ticket) else {
            return call.fail(.refused, "the request can't be encoded as JSON")
        }
        askPrimary(String(decoding: question, as: UTF8.self)) { [self] text in
            let said = text.flatMap { try? JSONDecoder().decode(BackupProgress.self, from: Data($0.utf8)) }
            let progress = said ?? BackupProgress(.withoutPrimary)
            var (ticket, heardAt) = (ticket, heardAt)
            switch progress.stage {
            case .done: return call.reply(progress)
            case .failed:
                return call.fail(
                    .refused, "the backup on \(progress.member ?? "") failed: \(progress.failure ?? "")")
            case .withoutPrimary:
                guard BootClock.now() - heardAt < Self.patience else {
                    return call.fail(
                        .tryAgain,
                        "no primary has been open for a minute: see `matriarch status`. The next one takes "
                            + "up a backup that had begun")
                }
            case .queued, .starting: heardAt = BootClock.now()
            case .copying, .finishing: (ticket.isRenewed, heardAt) = (true, BootClock.now())
            }
            if let json = try? ControlCall.json(progress) { call.server?.send(call.id, data: Array(json)) }
            let pause = progress.stage == .finishing ? Self.pollInterval / 5 : Self.pollInterval
            loop.at(BootClock.now() + pause) { [self, ticket, heardAt] in
                watch(ticket, for: call, heardAt: heardAt)
            }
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
        listing = BackupJob.start("backup-list", on: loop) { job throws(BackupError) in
            try BackupCatalog.read(
                policy, instance, cluster: cluster, scratchName: "pgbackrest-list", withFormer: true
            ) { job.isWanted }
        } then: { [self] _, result in
            listing = nil
            switch result {
            case .failure(let error): for call in calls { call.fail(.refused, error.description) }
            case .success(let catalog):
                let report = CatalogReport(
                    catalog, backup, archive: status.archive, at: WallClock.now().seconds)
                for call in calls { call.reply(report) }
                let (found, known) = (catalog.record, backup.record)
                if found.gap != known?.gap || found.newest != known?.newest
                    || found.foreignTimelines != known?.foreignTimelines
                {
                    askPrimary(Self.readAgain) { _ in }
                }
            }
            list()
        }
    }
}
