import Backup
import Consensus
import Control
import Platform
import Postgres
import Supervision

/// Handles `matriarch backup configure`. The data members test a repository before the change is submitted to
/// the Raft leader.
final class RepositoryHandler {
    /// How long to wait from the first submission of a change until this node sees the change committed.
    private static let commitTimeout = Duration.seconds(15)

    /// The state of one `backup configure` command while it is being tested and committed.
    private struct RepositoryConfigurationChange {
        let call: ControlCall
        let present: BackupPolicy?
        let wanted: BackupPolicy?
        var rank = RepositoryOrdinal.first
        /// The backup settings of the repository that this command does not change; nil if there is no other
        /// repository.
        var other: BackupPolicy?
        var lines: [String] = []
        /// The members whose Postgres runs with `archive_mode` off.
        var toRestart: [String] = []

        func has(_ flag: Flag) -> Bool { call.arguments[flag] != nil }
        var command: BackupChange {
            rank == .first ? .policy(wanted) : .second(repository: wanted?.repository)
        }
        func end(_ line: String) {
            let (first, second) = rank == .first ? (wanted, wanted == nil ? nil : other) : (other, wanted)
            var answer = BackupConfigureReply(first, second: second, lines: lines + [line])
            answer.changed = wanted != present
            call.reply(answer)
        }
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let trials: RepositoryTrials

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher) {
        (self.node, self.loop) = (node, loop)
        trials = RepositoryTrials(node: node, loop: loop, peers: peers)
    }

    func handle(_ call: ControlCall) {
        guard let document = node.document else {
            return call.fail(.tryAgain, "this node is in no cluster yet")
        }
        if let payload = call.arguments[.secondRepository] {
            return handleSecondRepository(call, payload, document)
        }
        let (present, second) = (document.backup, document.backups(.second)?.policy)
        if call.arguments[.off] != nil {
            return turnOff(RepositoryConfigurationChange(call: call, present: present, wanted: nil))
        }
        guard let payload = call.arguments[.repository] else {
            let hint = "Backups are off at present. To turn them on, run this command with --repository PLACE"
            return call.reply(
                BackupConfigureReply(present, second: second, lines: present == nil ? [hint] : []))
        }
        guard let asked = JSON.read(BackupConfigureRequest.self, from: payload.utf8) else {
            return call.fail(
                .usage,
                "the agent does not understand the request. Check that matriarch and "
                    + "matriarchd have the same version")
        }
        let wanted: BackupPolicy
        do { wanted = try asked.applied(to: present, cluster: document.clusterName) } catch {
            return call.fail(.usage, error.description)
        }
        let change = RepositoryConfigurationChange(
            call: call, present: present, wanted: wanted, other: second)
        guard asked.repository.isEmpty else { return look(change, RepositoryAccessTest(wanted)) }
        if change.has(.dryRun) { return change.end("The backup schedule would be changed") }
        commit(change) { change.end("The backup schedule was changed") }
    }

    /// Handles `--second-repository`, which adds, changes or removes the second repository.
    ///
    /// - Parameter payload: the word `off`, or a `RepositoryChange` as JSON.
    private func handleSecondRepository(_ call: ControlCall, _ payload: String, _ document: ClusterDocument) {
        let present = document.backups(.second)?.policy
        guard let asked = JSON.read(RepositoryChange.self, from: payload.utf8) else {
            guard payload == "off" else {
                return call.fail(
                    .usage,
                    "the agent does not understand the request. Check that matriarch and matriarchd have "
                        + "the same version")
            }
            let change = RepositoryConfigurationChange(
                call: call, present: present, wanted: nil, rank: .second, other: document.backup)
            guard let location = present?.repository.location else {
                return change.end("There is no second repository, so nothing was changed")
            }
            if change.has(.dryRun) {
                return change.end("Backups and WAL would no longer be sent to \(location)")
            }
            return commit(change) {
                change.end("Backups and WAL are no longer sent to \(location); its files are kept")
            }
        }
        guard document.backup != nil || call.arguments[.dryRun] != nil else {
            return call.fail(
                .refused,
                "a second repository needs a first one, and the cluster has none: give --repository too")
        }
        do {
            let wanted = try asked.appliedAsSecond(in: document)
            let change = RepositoryConfigurationChange(
                call: call, present: present, wanted: wanted, rank: .second, other: document.backup)
            look(change, RepositoryAccessTest(wanted, as: .second))
        } catch { call.fail(.usage, error.description) }
    }

    private func turnOff(_ change: RepositoryConfigurationChange) {
        guard let location = change.present?.repository.location else {
            return change.end("Backups are off already")
        }
        if change.has(.dryRun) {
            return change.end(
                "Backups and WAL archiving would be turned off; the files in \(location) would be kept")
        }
        commit(change) { change.end("Backups and WAL archiving are off; the files in \(location) are kept") }
    }

    // MARK: Testing the repository

    private func look(_ change: RepositoryConfigurationChange, _ trial: RepositoryAccessTest) {
        guard let primary = node.openPrimary else {
            return change.call.fail(
                .tryAgain, "the repository can't be tested, because no primary accepts writes")
        }
        guard change.other?.repository.location != trial.policy.repository.location else {
            return refuse(
                change, (.refused, "the first and the second repository must be in different locations"))
        }
        var change = change
        let holders = node.dataMembers
        let started = node.status().members.filter { $0.reachable && $0.state == .started }.map(\.name)
        let members = holders.filter { $0 == primary || started.contains($0.name) }
        let absent = holders.filter { !members.contains($0) }.map(\.name).joined(separator: ", ")
        if !absent.isEmpty {
            guard change.has(.yes) else {
                let reason =
                    "the repository can't be tested on \(absent): wait until `matriarch status` shows "
                    + "the state 'started', or add --yes to skip the test there"
                return change.call.fail(.tryAgain, reason)
            }
            change.lines.append(
                "warning: the repository was not tested on \(absent): run this command again later")
        }
        change.call.tell("Testing the repository on \(members.map(\.name).joined(separator: ", "))")
        trials.run(.look, of: trial, on: members) { [self] results in
            if let refusal = results.refusal { return refuse(change, refusal) }
            change.toRestart = results.members { $0.needsRestart }
            if let name = results.outcomes.lazy.compactMap(\.outcome?.ownArchiver).first {
                let own =
                    "the \(name) of \(results.members { $0.ownArchiver != nil }.joined(separator: ", "))"
                guard change.has(.yes) || change.has(.dryRun) else {
                    let reason =
                        "\(own) would be replaced, and the existing archive would receive no more WAL: "
                        + "add --yes to confirm"
                    return change.call.fail(.refused, reason)
                }
                change.lines.append(
                    "warning: this replaces \(own), so the existing archive receives no more WAL")
            }
            write(change, trial, at: primary, members)
        }
    }

    private func write(
        _ change: RepositoryConfigurationChange, _ trial: RepositoryAccessTest, at primary: MemberID,
        _ members: [MemberID]
    ) {
        trials.run(.open, of: trial, on: [primary]) { [self] opened in
            var trial = trial
            trial.absent = opened.outcomes.first?.outcome?.absent ?? []
            if let refusal = opened.refusal { return refuse(change, refusal) }
            let undo = { [trials] (then: @escaping (RepositoryTrials.Results) -> Void) in
                trials.run(.undo, of: trial, on: [primary], then)
            }
            trials.run(.join, of: trial, on: members) { [self] joined in
                if let refusal = joined.refusal { return undo { _ in self.refuse(change, refusal) } }
                guard change.has(.dryRun) else { return keep(change, trial, at: primary) }
                undo { undone in
                    if let refusal = undone.refusal { return self.refuse(change, refusal) }
                    change.end(
                        "The repository passed the test; without --dry-run, backups would be stored in it")
                }
            }
        }
    }

    private func keep(
        _ change: RepositoryConfigurationChange, _ trial: RepositoryAccessTest, at primary: MemberID
    ) {
        trials.run(.keep, of: trial, on: [primary]) { [self] kept in
            if let refusal = kept.refusal { return refuse(change, refusal) }
            commit(change) { self.confirm(change, trial) }
        }
    }

    private func refuse(_ change: RepositoryConfigurationChange, _ refusal: (code: ExitCode, reason: String))
    {
        let location = change.wanted?.repository.location ?? ""
        change.call.fail(refusal.code, "\(location) can't be used, so nothing was changed: \(refusal.reason)")
    }

    // MARK: changing

    /// Submits the change repeatedly until this node sees the new backup settings committed. One submission
    /// is not enough, because a change of Raft leader can discard an uncommitted change.
    private func commit(
        _ change: RepositoryConfigurationChange, until end: Deadline? = nil, _ done: @escaping () -> Void
    ) {
        let end = end ?? Deadline.after(Self.commitTimeout)
        let committed = node.document?.backups(change.rank)?.policy
        if committed == change.wanted { return done() }
        guard committed == change.present else {
            return change.call.fail(.tryAgain, "another command has changed the backup settings meanwhile")
        }
        node.request(.backup(change.command)) { [self] answer in
            guard answer.verdict != .refused else { return change.call.conclude(answer) }
            guard !end.isPast else {
                let reason =
                    answer.reason
                    ?? "the cluster has not confirmed the change yet: check the settings with `matriarch "
                    + "backup configure`"
                return change.call.fail(.tryAgain, reason)
            }
            loop.after(.milliseconds(200)) {
                self.commit(change, until: end, done)
            }
        }
    }

    private func confirm(_ change: RepositoryConfigurationChange, _ trial: RepositoryAccessTest) {
        var change = change
        let repository = trial.policy.repository
        if repository.isEncrypted, change.present?.repository.isEncrypted != true {
            change.lines.append("Keep the passphrase outside the cluster too: no restore works without it")
        }
        let isWaiting = change.toRestart.contains(node.openPrimary?.name ?? "")
        if !change.toRestart.isEmpty {
            change.lines.append(
                "warning: archive_mode is off on \(change.toRestart.joined(separator: ", ")) until Postgres "
                    + "restarts: run `matriarch restart --rolling`")
        }
        if isWaiting { return change.end("Backups to \(repository.location) begin after that restart") }
        change.call.tell("Waiting for a WAL segment to arrive in the repository")
        trials.run(.confirm, of: trial, on: [node.openPrimary].compactMap(\.self)) { results in
            guard results.refusal != nil || results.outcomes.isEmpty else {
                return change.end("Backups are set up, and WAL archiving to \(repository.location) works")
            }
            let reason = results.refusal?.reason ?? "the cluster has no primary"
            change.call.fail(
                .tryAgain,
                "the backup settings were changed, but no WAL has arrived in the repository yet: \(reason)")
        }
    }
}
