import Config
import Consensus
import Control
import Platform
import Postgres
import Supervision

/// A proposed change of the cluster-wide settings, which is sent to all members for testing before it is
/// committed.
struct SettingsProposal: Codable {
    var settings: [PostgresSetting]
    var reset: [String]
    /// Whether the change sets a `synchronous_mode` in which commits wait for synchronous standbys.
    var isQuorum: Bool
    /// The TLS setting and the access rules to test.
    var tls: TLSChangeCheck?
    var leaseMilliseconds: Int64?

    init(_ change: SettingsChange, security: SecurityConfiguration? = nil) {
        tls = TLSChangeCheck(wanted: change.tls, rules: security?.access?.rules)
        settings = change.set
        reset = change.reset
        leaseMilliseconds = change.leaseMilliseconds
        isQuorum = change.mode.map { $0 != .off } ?? false
    }
}

/// Handles the `matriarch config` commands, which show and change the cluster-wide settings. The members test
/// new values of Postgres parameters before the change is submitted to the Raft leader.
final class SettingsHandler: PeerService {
    /// How long each member may take to test a change, including the time that its Postgres needs.
    static let timeout = Duration.seconds(8)

    private static let certificateWarning =
        "with this ssl_cert_file, clients that verify the server can connect only if they trust the new "
        + "certificate's authority"

    private let inquiries: PostgresQueryService

    init(node: any NodeView, loop: EventLoop, peers: PeerRequestDispatcher, inquiries: PostgresQueryService) {
        self.inquiries = inquiries
        super.init(node: node, loop: loop, peers: peers)
        peers.serve(PeerRequests.trial) { [unowned self] in test($0, $1) }
    }

    // MARK: Showing the settings

    /// Collects the lines for `matriarch config show`. The cluster-wide settings come first, followed by this
    /// member's values of the other parameters that automatic tuning covers.
    func lines(for asker: ControlCredentials, _ done: @escaping ([ConfigShowRow]) -> Void) {
        sharedLines(for: asker) { [inquiries] shared in
            inquiries.ownTunedSettings { tuned in
                let others = (tuned ?? []).filter { setting in !shared.contains { $0.key == setting.name } }
                let own = others.map { setting in
                    var line = ConfigShowRow(key: setting.name, value: setting.value)
                    line.origin = setting.origin
                    line.remarks = setting.running.map { ["\($0) until a restart"] }
                    return line
                }
                done(shared + own)
            }
        }
    }

    /// Collects a line for each committed cluster-wide setting, with remarks about the members that have
    /// another value.
    private func sharedLines(for asker: ControlCredentials, _ done: @escaping ([ConfigShowRow]) -> Void) {
        guard node.document?.postgresSettings.isEmpty == false else { return done(ownLines) }
        inquiries.settings { [ownLines] comparison in
            let lines = comparison.shared.map { setting in
                var line = ConfigShowRow(key: setting.name, value: setting.value)
                if !asker.mayRunAllCommands { line = line.forEverybody }
                let remarks =
                    comparison.departures(from: setting).map { $0.text(showsValue: asker.mayRunAllCommands) }
                    + comparison.silent.map { "not compared with \($0)" }
                if !remarks.isEmpty { line.remarks = remarks }
                return line
            }
            done(ownLines + lines)
        }
    }

    private var ownLines: [ConfigShowRow] {
        node.document.map(ConfigShowRow.agentSettings) ?? []
    }

    /// Handles `matriarch config export`. The reply waits until this node's copy of the cluster's state is as
    /// new as the Raft leader's, so that a settings file is not compared with outdated values. To learn the
    /// leader's version, the function submits an empty change.
    func export(_ call: ControlCall, until deadline: Deadline = .after(SettingsHandler.timeout)) {
        node.request(.configure(SettingsChange())) { [self] answer in
            if let newest = answer.document, let own = node.status().document, own >= newest {
                let parameters = node.document?.postgresSettings.map { ($0.name, $0.value) } ?? []
                return call.reply(
                    Dictionary(ownLines.map { ($0.key, $0.becomes ?? $0.value) } + parameters) { $1 })
            }
            if deadline.isPast {
                return call.fail(
                    .tryAgain,
                    answer.reason ?? "this node has not yet received the latest settings from the Raft leader"
                )
            }
            loop.after(.milliseconds(100)) { self.export(call, until: deadline) }
        }
    }

    // MARK: Testing new settings

    /// Tests whether this node's Postgres accepts the proposed settings. The test runs on a background
    /// thread, because Postgres may hang.
    private func test(_ proposal: SettingsProposal, _ done: @escaping (SettingsTestResult) -> Void) {
        guard node.configuration.nodeKind == .data else { return done(SettingsTestResult()) }
        if let lease = proposal.leaseMilliseconds,
            let refusal = node.configuration.refusal(ofLease: .milliseconds(lease))
        {
            var trial = SettingsTestResult()
            trial.refusal = refusal
            return done(trial)
        }
        let instance = node.configuration.postgresInstance
        BackgroundJob("settings", on: loop).run {
            instance.trial(
                of: proposal.settings, reset: proposal.reset, isQuorum: proposal.isQuorum,
                tls: proposal.tls ?? TLSChangeCheck(), within: Self.timeout - .seconds(2))
        } then: { result in
            do { done(try result.get()) } catch {
                var trial = SettingsTestResult()
                trial.refusal = "the settings can't be tested: \(error)"
                done(trial)
            }
        }
    }

    // MARK: changing

    /// Asks all members to test the change, and then submits it to the Raft leader. A dry run only tests the
    /// change.
    func change(_ change: SettingsChange, isDryRun: Bool = false, _ done: @escaping (CommandAnswer) -> Void) {
        var mistakes =
            SettingsHandler.overruling(of: change, in: node.document?.durability.mode).map { [$0] } ?? []
        if node.document?.backup != nil { mistakes += SettingsHandler.backupRefusals(to: change) }
        guard mistakes.isEmpty else {
            // The members test the change all the same, so that the operator learns of all mistakes at once.
            return testOnMembers(change, isDryRun: true) { answer in
                let found = answer.verdict == .refused ? answer.reason.map { [$0] } ?? [] : []
                let all = mistakes + (change.set.count > 1 ? found : [])
                done(CommandAnswer(verdict: .refused, reason: all.joined(separator: "\n")))
            }
        }
        testOnMembers(change, isDryRun: isDryRun, done)
    }

    private func testOnMembers(
        _ change: SettingsChange, isDryRun: Bool, _ done: @escaping (CommandAnswer) -> Void
    ) {
        let proposal = SettingsProposal(change, security: node.document?.security)
        peers.askAll([node.me] + peers.others, PeerRequests.trial, proposal, within: Self.timeout) { [self] in
            // Only the answers of data members count, because other members have no Postgres to test with.
            // This member's result comes first, so that its own refusal is the one reported.
            let own = $0.all.filter { $0.member == node.me && node.configuration.nodeKind == .data }
            let others = $0.all.filter { $0.member != node.me && node.dataMembers.contains($0.member) }
            conclude(
                change, (own + others).map { ($0.member.name, $0.value) }, $0.silent + $0.unreadable,
                isDryRun: isDryRun, done)
        }
    }

    private func conclude(
        _ change: SettingsChange, _ trials: [(member: String, trial: SettingsTestResult)], _ silent: [String],
        isDryRun: Bool, _ done: @escaping (CommandAnswer) -> Void
    ) {
        let given = Set(node.document?.postgresSettings.map(\.name) ?? [])
        if let answer = SettingsHandler.refusal(to: change, trials, given: given) { return done(answer) }
        let isOfPostgres = !change.set.isEmpty || !change.reset.isEmpty || change.mode != nil
        let warning = node.document.flatMap {
            SettingsHandler.commitWarning(of: change, in: $0.durability.mode, shared: $0.postgresSettings)
        }
        let complete = { (answer: CommandAnswer) in
            var answer = answer
            if answer.verdict == .accepted {
                answer.needsRestart = isOfPostgres ? Set(trials.flatMap(\.trial.needRestart)).sorted() : []
            }
            if answer.verdict == .accepted, isOfPostgres {
                answer.content = SettingsHandler.qualified(answer.content, of: change, trials, silent)
                answer.content += SettingsHandler.remarks(on: trials, silent)
                if change.set.contains(where: { $0.name == "ssl_cert_file" }) {
                    answer.content.append(.warning(SettingsHandler.certificateWarning))
                }
                if let warning { answer.content.append(.warning(warning)) }
            }
            done(answer)
        }
        guard isDryRun else { return node.request(.configure(change), complete) }
        let refusal = node.refusal(of: change)
        complete(CommandAnswer(verdict: refusal == nil ? .accepted : .refused, reason: refusal))
    }

    /// Returns an error message for each archiving parameter that the change sets. The agents override those
    /// parameters while backups are configured.
    private static func backupRefusals(to change: SettingsChange) -> [String] {
        let taken = ["archive_mode", "archive_command", "archive_library", "archive_timeout"]
        return change.set.map(\.name).filter(taken.contains).map { name in
            let flag = name == "archive_timeout" ? "--archive-timeout DURATION" : "--off"
            return "\(name) would have no effect: matriarchd sets it while backups are configured. "
                + "Use `matriarch backup configure \(flag)`"
        }
    }

    /// Returns the value of `synchronous_commit` in `settings` if commits would not wait for a standby to
    /// flush their WAL. Returns nil otherwise.
    private static func weakCommitLevel(in settings: [PostgresSetting]) -> String? {
        let weak = ["off", "false", "no", "0", "local", "remote_write"]
        return settings.first { $0.name == "synchronous_commit" && weak.contains($0.value.lowercased()) }?
            .value
    }

    /// Returns an error message if the change sets `synchronous_commit` to a weak level that the agents would
    /// override, because `synchronous_mode` is `quorum` or `quorum_strict`. Returns nil otherwise.
    ///
    /// - Parameter mode: the cluster's `synchronous_mode` before the change.
    static func overruling(of change: SettingsChange, in mode: SyncQuorum.Mode?) -> String? {
        guard let level = weakCommitLevel(in: change.set), let mode = change.mode ?? mode,
            mode == .quorum || mode == .quorumStrict
        else { return nil }
        return "synchronous_commit = \(level) would have no effect as a cluster-wide setting. With "
            + "synchronous_mode = \(SynchronousMode(mode).rawValue), Matriarch keeps "
            + "synchronous_commit = on, so that a failover loses no commit. Use SET or ALTER ROLE to "
            + "change it for one session or role, or set synchronous_mode=off"
    }

    /// Returns a warning if the change sets a weak `synchronous_commit`, or changes `synchronous_mode` while
    /// a weak level is set. The agents override that level whenever replication is synchronous. Returns nil
    /// if the resulting mode is `off`.
    static func commitWarning(
        of change: SettingsChange, in mode: SyncQuorum.Mode, shared: [PostgresSetting]
    ) -> String? {
        let touched = change.set.map(\.name) + change.reset
        let kept = change.mode == nil ? [] : shared.filter { !touched.contains($0.name) }
        guard change.mode ?? mode != .off, let level = weakCommitLevel(in: change.set + kept) else {
            return nil
        }
        return "synchronous_commit = \(level) has no effect while the cluster replicates "
            + "synchronously. Matriarch then overrides it, so that commits wait for a standby"
    }

    /// Evaluates the members' test results. Returns the answer that rejects the change, or nil if the change
    /// may be submitted to the Raft leader.
    ///
    /// - Parameter given: the names of the Postgres parameters that the cluster already sets.
    static func refusal(
        to change: SettingsChange, _ trials: [(member: String, trial: SettingsTestResult)], given: Set<String>
    ) -> CommandAnswer? {
        // A new value needs a test on at least one member, because a bad value could break the configuration
        // files of all members. A reset needs no test, because it is how the operator undoes a bad value.
        if trials.isEmpty, !change.set.isEmpty || SettingsProposal(change).isQuorum {
            let reason = "no data member tested the settings in time, so nothing was changed"
            return CommandAnswer(verdict: .tryAgain, reason: reason)
        }
        if let (member, trial) = trials.first(where: { $0.trial.refusal != nil }) {
            let lines = (trial.refusal ?? "").split(separator: "\n").map {
                "\(member) rejects the change: \($0)"
            }
            return CommandAnswer(verdict: .refused, reason: lines.joined(separator: "\n"))
        }
        if !change.set.isEmpty, trials.allSatisfy({ $0.trial.obstacle != nil }),
            let (member, trial) = trials.first
        {
            let reason = "no data member could test the settings, so nothing was changed; \(member): "
            return CommandAnswer(verdict: .tryAgain, reason: reason + (trial.obstacle ?? ""))
        }
        let slips = Set(trials.flatMap(\.trial.unknown)).subtracting(given).sorted()
        let reason = slips.map { "there is no setting \($0)" }.joined(separator: "\n")
        return slips.isEmpty ? nil : CommandAnswer(verdict: .refused, reason: reason)
    }

    /// Corrects the lines in which the Raft leader reports a parameter as set on all members. The corrected
    /// line names the members that override the parameter or did not answer.
    private static func qualified(
        _ lines: [CommandOutputLine], of change: SettingsChange,
        _ trials: [(member: String, trial: SettingsTestResult)],
        _ silent: [String]
    ) -> [CommandOutputLine] {
        lines.map { line in
            guard let name = change.set.map(\.name).first(where: { line == .set($0) }) else { return line }
            let without = trials.filter { $0.trial.overruled.contains(name) }.map(\.member) + silent
            if without.isEmpty { return line }
            let state = silent.isEmpty ? "not in force" : "not known to be in force"
            return .plain(
                "\(name): set for the cluster, but \(state) on \(without.joined(separator: ", "))")
        }
    }

    private static func remarks(
        on trials: [(member: String, trial: SettingsTestResult)], _ silent: [String]
    ) -> [CommandOutputLine] {
        let waiting = Set(trials.flatMap(\.trial.needRestart)).sorted().joined(separator: ", ")
        let restart =
            "\(waiting): the new value takes effect only after a restart (`matriarch restart --rolling`)"
        var warnings = trials.filter { !$0.trial.overruled.isEmpty }.map { member, trial in
            let names = trial.overruled.joined(separator: ", ")
            let resets = trial.overruled.map { "alter system reset \($0); " }.joined()
            return
                "`alter system` on \(member) overrides \(names); to undo that, run on \(member): "
                + "\(resets)select pg_reload_conf()"
        }
        warnings += trials.compactMap { member, trial in
            trial.obstacle.map { "the new settings were not tested on \(member): \($0)" }
        }
        if !silent.isEmpty {
            warnings.append(
                "the new settings were not tested on \(silent.joined(separator: ", ")), because the "
                    + "agent there did not answer in time, or its answer can't be read. A member that is "
                    + "away gets saved changes automatically when it is back"
            )
        }
        return (waiting.isEmpty ? [] : [.plain(restart)]) + warnings.map(CommandOutputLine.warning)
    }
}
