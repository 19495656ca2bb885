import Config
import Control
import Platform
import Supervision

/// Implements the readiness check `settings`, which tests whether the agent could restart with the
/// configuration on disk. It also finds changed settings that have not taken effect. This class is used only
/// on the control thread.
final class SettingsCheck {
    /// The result of one run of the check.
    private struct ConfigurationFileCheckResult: Sendable {
        /// The configuration that was read from disk; nil if it is invalid. The next run compares this value
        /// and the file `stamps` to see whether anything has changed.
        var settings: Configuration?
        var stamps: [Files.FileVersionStamp?] = []
        var problems: [String] = []
        var pending: [SettingChange] = []
        var hasAddress = false
        /// Whether `node_address` has been a local address at any time since the agent started. For a node
        /// behind NAT it never is, so only the loss of the address is a fault.
        var hadAddress = false
    }

    private let node: any NodeView
    private let loop: EventLoop
    private let asked: AgentArguments
    private let report: ([ReadinessFault], _ startFailure: String?, _ unproven: String?) -> Void
    private let limit = BackgroundJob.ConcurrencyLimit(2)
    private var found = ConfigurationFileCheckResult()
    private var isRunning = false
    /// The callbacks that wait for the next run of the check.
    private var waiting: [() -> Void] = []

    init(
        node: any NodeView, loop: EventLoop, asked: AgentArguments,
        report: @escaping ([ReadinessFault], _ startFailure: String?, _ unproven: String?) -> Void
    ) {
        (self.node, self.loop, self.asked, self.report) = (node, loop, asked, report)
    }

    /// Checks the configuration files on a background thread. `done` is called once the node has the result
    /// of a run that began after this call, or after that run has timed out.
    func run(then done: @escaping () -> Void = {}) {
        waiting.append(done)
        guard !isRunning else { return }
        isRunning = true
        let served = exchange(&waiting, with: [])
        let (next, before) = (RestartCheck(running: node.configuration, asked: asked), found)
        BackgroundJob("settings check", on: loop).run(within: .seconds(3), limit: limit) {
            try Self.examine(next, after: before)
        } then: { [self] result in
            var unproven: String?
            do { found = try result.get() } catch {
                unproven =
                    "could not check whether the agent would start again with the current configuration: "
                    + "\(error)"
            }
            isRunning = false
            if faults != node.settings.faults || unproven != node.settings.unproven {
                report(faults, found.problems.first, unproven)
            }
            for done in served { done() }
            if !waiting.isEmpty { run() }
        }
    }

    /// Performs one run of the check. The installed binary is run with `--check-config` only if a file has
    /// changed, or while there is an error or a pending change.
    private static func examine(_ next: RestartCheck, after before: ConfigurationFileCheckResult) throws
        -> ConfigurationFileCheckResult
    {
        var found = ConfigurationFileCheckResult()
        if case .ok(let read, _) = Configuration.read(AgentProgram.sources(next.asked)) {
            found.settings = read
        }
        let read = found.settings ?? next.running
        found.pending = next.running.changes(to: read)
        found.stamps = ([RestartCheck.binary] + AgentUser(of: read).files.map(\.path)).map(Files.stamp)
        let address = next.running.nodeAddress
        found.hasAddress =
            SocketAddress(host: address, port: 0) == nil || ConfigurationChangeCheck.isOwn(address)
        found.hadAddress = before.hadAddress || found.hasAddress
        // The first run has no earlier stamps. It treats the files as unchanged, because the agent has just
        // started successfully with them.
        let isSame = before.stamps.isEmpty || found.stamps == before.stamps && read == before.settings
        let mayFail = found.pending.contains { $0.change != .shared && $0.change != .creation }
        if !isSame || mayFail || found.settings == nil || !before.problems.isEmpty {
            found.problems = try next.problems().map(withoutPassword)
        }
        return found
    }

    /// Shortens an error message that might contain a password. An error may quote a connection string, and
    /// every user can read the status in which the error appears.
    private static func withoutPassword(_ problem: String) -> String {
        guard problem.contains(#/(?i)password\s*[=:]|://|standby_source\b/#) else { return problem }
        return (problem.split(separator: ": ").first ?? "") + " has a mistake"
    }

    private var faults: [ReadinessFault] {
        let name = node.configuration.nodeName
        let lost = ReadinessFault(
            .settings, "its machine no longer has the address \(node.configuration.nodeAddress)",
            remedy: "restore the address, or correct node_address on \(name) and restart matriarchd there")
        // These two settings must keep the values with which the member joined. A restart of the node accepts
        // other values without complaint, so they are compared here.
        let kept = [
            ("cluster_name", node.configuration.clusterName, node.document?.clusterName),
            ("node_kind", node.configuration.nodeKind.rawValue, node.document?.member(node.me)?.kindName),
        ]
        let changed = kept.compactMap { key, value, joined -> ReadinessFault? in
            guard let joined, joined != value else { return nil }
            return ReadinessFault(
                .settings, "it runs with \(key) = '\(value)', but joined the cluster with '\(joined)'",
                remedy: "restore the earlier value on \(name), and restart matriarchd there")
        }
        return changed + (found.hadAddress && !found.hasAddress ? [lost] : [])
            + found.problems.prefix(1).map {
                ReadinessFault(
                    .settings, "its agent would fail at its next start: \($0)",
                    remedy: "run `matriarchd --check-config` on \(name) to list all errors, then fix them")
            }
    }

    /// Warnings for `matriarch doctor` about changed settings that have not taken effect. The warnings omit
    /// the values, because every user can read that command's output.
    var findings: [DiagnosticFinding] {
        let cluster = node.document.map(node.configuration.withWantedSettings)
        return found.pending.compactMap { change in
            guard let setting = Setting.named(change.key), cluster.map(setting.text) != change.new else {
                return nil
            }
            return DiagnosticFinding(
                .warning, "settings",
                "the new value of \(change.key) (\(change.origin)) has not taken effect",
                remedy: change.remedy)
        }
    }
}
