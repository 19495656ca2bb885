import Config
import Consensus
import Control
import HTTP
import Platform
import Postgres
import Supervision

/// Handles the requests that the `matriarch` command sends to the agent's control socket. It reads the node's
/// state through `NodeView`, and submits changes to the node as commands.
final class ControlHandler: ControlServerDelegate {
    /// The maximum number of clients that may run `matriarch events --follow` at the same time.
    private static let followerLimit = 16

    private let node: any NodeView
    private let loop: EventLoop
    private let journal: EventJournal
    private let helpers: AgentComponents
    private let ownUser = CurrentUser.name
    private var server: ControlServer?
    /// The interval at which the other members are polled for new events while a client follows the events.
    private static let followEvery = Duration.seconds(1)

    private var followers: [ControlRequestID: EventFollower] = [:]
    private var isAsking = false
    /// The requests whose clients are waiting for a switchover to begin.
    private var switching: Set<ControlRequestID> = []

    init(node: any NodeView, loop: EventLoop, journal: EventJournal, helpers: AgentComponents) {
        self.node = node
        self.loop = loop
        self.journal = journal
        self.helpers = helpers
    }

    func start(_ path: String) throws {
        server = try ControlServer(path: path, loop: loop, delegate: self)
        journal.onEvent = { [unowned self] event in tellFollowers(event) }
    }

    func stop() { server?.stop() }

    /// The commands that wait for a primary before they are submitted to the Raft leader. A standby cluster
    /// has no primary, so it refuses these commands here.
    private static let needingPrimary: Set<CommandID> = [
        .failover, .regionMove, .accountRequest, .passwordRotate, .backupConfigure,
    ]

    func control(
        _ id: ControlRequestID, asks entry: CommandDefinition, arguments: Arguments, by: ControlCredentials
    ) {
        let call = ControlCall(
            command: entry.id, arguments: arguments, asker: by, request: node.request, id: id, server: server)
        if node.document?.refusesWrites == true, Self.needingPrimary.contains(entry.id) {
            return call.fail(
                .refused, "this command is refused, because it needs a primary: \(StandbySource.refusal)")
        }
        dispatch(call)
    }

    private func dispatch(_ call: ControlCall) {
        let (arguments, schedule) = (call.arguments, ScheduleRequest(call: call, node: node))
        switch call.command {
        case .alarms where arguments[.test] != nil: helpers.hookTest.handle(call)
        case .status, .alarms: call.reply(StatusReportJSON(node.status()))
        case .checks: helpers.checks.handle(call)
        case .explain: explain(call)
        case .doctor: doctor(call)
        case .memberList: members(call)
        case .events: events(call)
        case .failover where arguments[.at] != nil: checkSwitchover(call) { _ in schedule.addSwitchover() }
        case .failover where arguments[.abort] != nil: schedule.abortSwitchover()
        case .failover where arguments[.force] != nil: forceFailover(call)
        case .failover, .regionMove: failover(call)
        case .quorumForce: forceQuorum(call)
        case .memberPreview: preview(call, of: arguments[.command])
        case .memberRemove where arguments[.dryRun] != nil,
            .memberDemoteVoter where arguments[.dryRun] != nil:
            preview(call, of: call.command.rawValue)
        case .memberRemove: call.submit(.removeMember(member(in: arguments)))
        case .memberPromoteVoter: call.submit(.promoteVoter(member(in: arguments)))
        case .memberDemoteVoter: call.submit(.demoteVoter(member(in: arguments)))
        case .reinit: call.submit(.reinitialize(member(in: arguments)))
        case .restart where arguments[.abort] != nil: schedule.abortRestart()
        case .restart where arguments[.at] != nil: schedule.addRestart()
        case .restart: restart(call, member(in: arguments))
        case .pause: pause(call)
        case .resume: call.submit(.resume)
        case .configShow: helpers.settings.lines(for: call.asker) { call.reply($0) }
        case .configExport: helpers.settings.export(call)
        case .configSet, .configReset, .configApply: configure(call)
        case .accessSet, .accessShow, .accessCheck, .accessReset: helpers.access.handle(call)
        case .sessions: helpers.sessions.handle(call)
        case .certificateAuthority: helpers.certificates.handle(call)
        case .passwordRotate, .secretRotate: helpers.rotation.handle(call)
        case .accountRequest: helpers.accounts.handle(call)
        case .backupConfigure: helpers.repository.handle(call)
        case .backupCreate, .backupList: helpers.backups.handle(call)
        case .backupVerify: helpers.verifier.handle(call)
        case .restore: helpers.restorer.handle(call)
        case .upgrade: helpers.upgrade.handle(call)
        case .upgradeFinish: call.submit(.upgrade(request: .finish(dryRun: arguments[.dryRun] != nil)))
        case .upgradeCancel: call.submit(.upgrade(request: .cancel))
        case .upgradeRollback: helpers.rollback.handle(call)
        case .clusterPromote: promote(call)
        case .clusterDemote: demote(call)
        case .release: release(call)
        case .url, .connect, .adopt, .secretCreate, .userList, .userCreate, .userDrop, .databaseList,
            .databaseCreate, .databaseDrop, .attach, .detach, .importPatroni, .importRepmgr:
            call.fail(
                .usage,
                "the agent does not handle the command '\(call.command.rawValue)': run it with matriarch")
        }
    }

    func controlClientLeft(_ id: ControlRequestID) {
        followers[id] = nil
        switching.remove(id)
    }

    private func promote(_ call: ControlCall) {
        let has = { (flag: Flag) in call.arguments[flag] != nil }
        call.submit(
            .promoteCluster(dryRun: has(.dryRun), force: has(.force), asCopy: has(.copy) ? true : nil))
    }

    private func demote(_ call: ControlCall) {
        guard let text = call.arguments[.source] else {
            return call.fail(
                .usage, "--source is needed, such as 'host=db1,db2,db3 port=5433 user=replicator'")
        }
        do {
            let address = try StandbySourceConninfo.read(text)
            let login = SourceConnectionSettings(
                address, password: call.arguments[.password] ?? address.password?.text ?? "")
            let isPlan = call.arguments[.dryRun] != nil
            call.request(.demoteCluster(source: login, dryRun: isPlan)) { [helpers] answer in
                guard isPlan, answer.verdict == .accepted else { return call.conclude(answer) }
                helpers.inquiries.unloggedLosses { losses in
                    var answer = answer
                    answer.content.insert(contentsOf: losses.map(CommandOutputLine.warning), at: 0)
                    call.conclude(answer)
                }
            }
        } catch { call.fail(.usage, "--source \(error)") }
    }

    /// Handles `matriarch release`. The command-line tool begins with a dry run. If the cluster is already
    /// released, this agent is about to exit, so the dry run is answered with `unreachable`, which makes the
    /// tool wait for the exit.
    private func release(_ call: ControlCall) {
        let isDryRun = call.arguments[.dryRun] != nil
        call.request(.release(dryRun: isDryRun)) {
            isDryRun && $0.reasonCode == .released ? call.fail(.unreachable, $0.reason) : call.conclude($0)
        }
    }

    private func doctor(_ call: ControlCall) {
        var (examined, proven): ([DiagnosticFinding]?, [MemberCheck]?)
        let conclude = { [node] in
            if let examined, let proven {
                call.reply(node.status().findings(beside: examined, checks: proven))
            }
        }
        helpers.checks.tryAll { checks in
            proven = checks
            conclude()
        }
        helpers.inquiries.settings { [weak self] settings in
            self?.helpers.doctor.examineCluster { findings in
                examined = findings + settings.findings
                conclude()
            }
        }
    }

    private func explain(_ call: ControlCall) {
        let told = node.explanation()
        guard let member = call.arguments[.node] else { return call.reply(told) }
        let part = told.about(member)
        if part.members.isEmpty {
            return call.fail(.refused, notAMember(member, of: told.members.map(\.name)))
        }
        call.reply(part)
    }

    private func members(_ call: ControlCall) {
        let document = node.document
        let lines =
            document.map { document in document.members.map { MemberListRow($0, of: document) } } ?? []
        call.reply(lines)
    }

    /// Answers the dry run of `member remove` or `member demote-voter` from this node's own state. Nothing is
    /// submitted to the Raft leader.
    private func preview(_ call: ControlCall, of command: String?) {
        let previews: [CommandID: (MemberID) -> MemberCommandPreview] = [
            .memberRemove: node.previewRemoval, .memberDemoteVoter: node.previewDemotion,
        ]
        guard let known = command.flatMap(CommandID.init), let preview = previews[known] else {
            return call.fail(.usage, "'\(command ?? "")' does not support a dry run")
        }
        call.reply(preview(member(in: call.arguments)))
    }

    /// Returns an error message if `events --node` names an unknown node. Returns nil for a member, a former
    /// member, or any node that appears in `events`.
    private func refusal(toEventsOf name: String?, among events: [LoggedEvent]) -> String? {
        guard let name, let document = node.document, name != node.configuration.nodeName else { return nil }
        let members = document.members.map(\.id.name)
        let known = members + document.removed.map(\.id.name) + events.map(\.node)
        if known.contains(name) { return nil }
        return notAMember(name, of: members)
    }

    private func events(_ call: ControlCall) {
        let member = call.arguments[.node]
        let follow = call.arguments[.follow] != nil
        let sinceText = call.arguments[.since] ?? "0"
        guard let since = ControlHandler.beginning(sinceText) else {
            let longest = UnitValueFormat.text(UnitValueFormat.longest)
            let right = "a duration such as 30min or 2h, at most \(longest)"
            let other = "a time in UTC such as 2026-11-21T02:00"
            return call.fail(.usage, "--since \(sinceText): must be \(right), or \(other)")
        }
        helpers.peers.gatherEvents { [weak self] events, silent in
            guard let self else { return }
            if let refusal = refusal(toEventsOf: member, among: events) {
                guard follow else { return call.fail(.refused, refusal) }
                // With --follow an unknown name is only a warning, because that node may be about to join.
                call.tell("warning: " + refusal)
            }
            if let member, node.document?.removed.contains(where: { $0.id.name == member }) == true,
                !events.contains(where: { $0.node == member })
            {
                call.tell(
                    "\(member) was removed from the cluster: its events are stored only on "
                        + "its own machine")
            }
            var follower = EventFollower(node: member, since: since)
            for event in follower.news(in: events) { send(event, to: call.id) }
            if !silent.isEmpty { call.tell("no answer from \(silent.joined(separator: ", "))") }
            for (name, oldest) in ControlHandler.cut(events, asking: node.configuration.nodeName)
            where oldest >= since && (member == nil || name == member) {
                let isOwn = name == node.configuration.nodeName
                let place = isOwn ? "see \(journal.path)" : "run `matriarch events` on \(name)"
                call.tell("\(name) has older events: \(place)")
            }
            guard follow else { return call.finish() }
            guard followers.count < ControlHandler.followerLimit else {
                return call.fail(
                    .tryAgain,
                    "\(ControlHandler.followerLimit) clients are already following the events, which "
                        + "is the limit")
            }
            followers[call.id] = follower
            askAgain()
        }
    }

    /// Returns the members that have sent the maximum number of events, and so may have older ones. Each
    /// member comes with the time of the oldest event that it sent.
    static func cut(_ events: [LoggedEvent], asking own: String) -> [(name: String, oldest: String)] {
        let told = Dictionary(grouping: events, by: \.node).filter { name, events in
            events.count >= (name == own ? EventJournal.memoryLimit : PeerRequestDispatcher.eventLimit)
        }
        return told.map { name, events in (name: name, oldest: events.map(\.time).min() ?? "") }
            .sorted { $0.name < $1.name }
    }

    /// Converts the value of `--since` to a prefix of an ISO 8601 time. Returns nil if the value is invalid.
    private static func beginning(_ sinceText: String) -> String? {
        if sinceText == "0" { return "" }
        if let length = UnitValueFormat.parsed(sinceText) {
            let now = WallClock.now()
            return WallClock.iso8601((now.seconds - length.milliseconds / 1000, now.nanoseconds))
        }
        let form = #/\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?)?Z?/#
        guard sinceText.wholeMatch(of: form) != nil else { return nil }
        return sinceText.replacing(" ", with: "T").replacing("Z", with: "")
    }

    /// Sends a new event of this node to the clients of `matriarch events --follow`.
    private func tellFollowers(_ event: LoggedEvent) {
        for id in Array(followers.keys) where followers[id]?.isNews(event) == true { send(event, to: id) }
    }

    /// Polls the other members for new events for as long as any client of `matriarch events --follow` is
    /// connected.
    private func askAgain() {
        guard !isAsking, !followers.isEmpty else { return }
        isAsking = true
        loop.after(Self.followEvery) { [weak self] in
            self?.helpers.peers.gatherEvents { [weak self] events, _ in
                guard let self else { return }
                for id in Array(followers.keys) {
                    for event in followers[id]?.news(in: events) ?? [] { send(event, to: id) }
                }
                isAsking = false
                askAgain()
            }
        }
    }

    private func send(_ event: LoggedEvent, to id: ControlRequestID) {
        do { try server?.send(id, data: JSON.bytes(of: event)) } catch {
            Log.warning(
                "an event could not be sent to a `matriarch events` client, and is missing "
                    + "from its output", [("error", "\(error)")])
        }
    }

    /// Restarts Postgres on `member`. A restart may take hours, so every 10 s the client is told what the
    /// member is doing.
    private func restart(_ call: ControlCall, _ member: MemberID) {
        var isAnswered = false
        func remind() {
            loop.after(.seconds(10)) { [node] in
                if isAnswered { return }
                let reason = node.status().members.first { $0.name == member.name }?.reason
                call.tell("INFO: still waiting for \(member)" + (reason.map { ": \($0)" } ?? ""))
                remind()
            }
        }
        remind()
        call.request(.restartPostgres(member)) { answer in
            isAnswered = true
            call.conclude(answer)
        }
    }

    /// Passes the primary's warnings about a switchover to `proceed`. The call is refused instead if the
    /// switchover would empty unlogged tables, and the operator has not agreed to that.
    private func checkSwitchover(_ call: ControlCall, proceed: @escaping ([String]) -> Void) {
        helpers.inquiries.switchoverWarnings { [self] warnings in
            let losses = warnings.filter(UnloggedTableWarning.matches)
            if losses.isEmpty || call.arguments[.yes] != nil || call.arguments[.dryRun] != nil {
                return proceed(warnings)
            }
            switching.remove(call.id)
            let advice = "nothing was changed: pass --yes to accept the loss of those rows"
            call.fail(.refused, (losses + [advice]).joined(separator: "\n"))
        }
    }

    private func failover(_ call: ControlCall) {
        let target = call.arguments[.to].map { MemberID($0) }
        let command = Command.switchover(
            target: target, region: call.arguments[.region], dryRun: call.arguments[.dryRun] != nil,
            reason: "command")
        switching.insert(call.id)
        let primary = node.openPrimary
        checkSwitchover(call) { [self] warnings in
            let wish = SwitchoverRetrier.SwitchoverRequest(command) { [self] answer in
                switching.remove(call.id)
                var answer = answer
                if answer.target != nil { answer.content += warnings.map(CommandOutputLine.warning) }
                guard answer.target != nil, call.arguments[.dryRun] != nil else {
                    return call.conclude(answer)
                }
                helpers.sessionOrders.forecast { lines in
                    answer.content += lines.map(CommandOutputLine.plain)
                    call.conclude(answer)
                }
            }
            wish.losses = call.arguments[.dryRun] == nil ? warnings.filter(UnloggedTableWarning.matches) : []
            wish.mayWait = call.arguments[.dryRun] == nil && call.arguments[.noWait] == nil
            wish.progress = { call.tell("INFO: " + $0) }
            wish.isWanted = { [self] in switching.contains(call.id) }
            helpers.switchovers.submit(wish, about: primary)
        }
    }

    private func forceFailover(_ call: ControlCall) {
        // The command-line tool sends this combination of flags on purpose, to test the caller's permission
        // (`Conversation.permissionProbe`). So the request must be refused here, without reaching the node.
        if let region = call.arguments[.region] {
            return call.fail(
                .refused,
                "--force can only promote a member in the primary region. If that region is lost, "
                    + "run: matriarch quorum force --region \(region)"
            )
        }
        call.submit(.forceFailover(target: call.arguments[.to].map { MemberID($0) }, consent(call)))
    }

    private func forceQuorum(_ call: ControlCall) {
        let missing = call.arguments[.without]?.split(separator: ",").map { MemberID(String($0)) }
        call.submit(.forceQuorum(region: call.arguments[.region], missing: missing, consent(call)))
    }

    /// Returns a record of who accepted the possible data loss of a forced command, and when. Returns nil for
    /// a dry run.
    private func consent(_ call: ControlCall) -> DataLossConsent? {
        guard call.arguments[.dryRun] == nil else { return nil }
        // The caller is root or the agent's own user, because the control server rejects forced commands from
        // anybody else.
        let account = call.asker.uid == 0 ? "root" : ownUser
        return DataLossConsent(
            by: "\(account) on \(node.configuration.nodeName)", at: WallClock.now().seconds)
    }

    private func pause(_ call: ControlCall) {
        var length: Duration?
        if let text = call.arguments[.for] {
            guard let read = UnitValueFormat.parsed(text), read >= .seconds(1) else {
                let right =
                    "a duration such as 30min or 1h, from 1s to "
                    + UnitValueFormat.text(UnitValueFormat.longest)
                return call.fail(.usage, "--for \(text): must be \(right)")
            }
            length = read
        }
        let until = length.map { WallClock.now().seconds + $0.milliseconds / 1000 }
        call.submit(.pause(milliseconds: length?.milliseconds, until: until))
    }

    private func configure(_ call: ControlCall) {
        do throws(SettingsRefusal) {
            let change = try SettingsChange(call.arguments)
            helpers.settings.change(change, isDryRun: call.arguments[.dryRun] != nil, call.conclude)
        } catch { call.fail(.usage, error.description) }
    }

    /// Returns the member that the command's arguments name, or this node if they name none.
    private func member(in arguments: Arguments) -> MemberID {
        MemberID(arguments[.node] ?? node.configuration.nodeName)
    }
}
