import Config
import Consensus

/// A Postgres setting that applies to all members, with its name and value as the operator entered them.
public struct PostgresSetting: Hashable, Codable, Sendable {
    public var name: String
    public var value: String

    public init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}

/// An operator's request to change the cluster-wide settings. A nil field leaves the corresponding setting
/// unchanged.
public struct SettingsChange: Hashable, Codable, Sendable {
    public var leaseMilliseconds: Int64?
    public var suspendsPrimary: Bool?
    public var mode: SyncQuorum.Mode?
    public var maximumLagOnFailover: UInt64?
    /// The new `maximum_replay_time` in milliseconds. The value 0 disables the limit.
    public var maximumReplayMilliseconds: Int64?
    public var tls: Bool?
    public var tlsNames: [String]?
    public var tuning: Bool?
    /// The new `disk_read_only_at`, as a percentage of disk usage. The value 0 disables the limit.
    public var diskReadOnlyAt: Int?
    public var keepsSessions: Bool?
    public var terminatesTLS: Bool?
    /// The Postgres settings to set on all members.
    public var set: [PostgresSetting] = []
    /// The names of the Postgres settings whose cluster-wide value is removed. Each member then uses the
    /// value in its own configuration files.
    public var reset: [String] = []

    public init() {}

    /// Whether the change affects only Postgres settings. The agents base none of their decisions on those
    /// settings.
    fileprivate var isOfPostgres: Bool { !SharedSetting.allCases.contains { $0.definition.isChanged(self) } }
    /// Whether the change does nothing but reset Postgres settings.
    fileprivate var onlyResetsPostgresSettings: Bool { isOfPostgres && set.isEmpty }
}

extension CommandOutputLine {
    /// Returns the line of command output with which the leader confirms that the Postgres setting `name` has
    /// a new value.
    public static func set(_ name: String) -> Self { .plain("\(name): set on all members") }
}

extension Rule {
    static let changeLease = primaryChange(
        "change-lease",
        why:
            "The setting lease_duration is being changed. If the new value is lower, it applies "
            + "even before it is committed.",
        \.nextLease
    ) { document, lease in
        (document.leaseMilliseconds, document.wantedLeaseMilliseconds) = (lease, nil)
        return "lease_duration becomes \(lease) ms"
    }
}

extension Node {
    /// Handles an operator's command to change settings. The leader proposes the new values as a change to
    /// the cluster document, which is the state that Raft replicates to all members. Each member then applies
    /// the values to its own Postgres (protocol: Settings).
    mutating func handleSettingsCommand(_ change: SettingsChange, _ document: ClusterDocument)
        -> CommandAnswer
    {
        if let reason = settingsBlocked(change, document) { return .tryAgain(reason) }
        if let why = refusal(ofSettings: change) { return .refused(why) }
        let next = document.changing(change, by: settings)
        let lines = next.differences(from: document)
        if lines.isEmpty, next.security == document.security {
            // The value is stored all the same, so that the document's migration knows that it was chosen.
            if !change.isOfPostgres, next != document { stepRaft(.propose(next)) }
            return CommandAnswer(
                verdict: .accepted, lines: ["nothing was changed: the settings already have these values"])
        }
        // A change of many settings is spread over several events, so that no event grows too large.
        let changes = next.history(since: document)
        for start in stride(from: 0, to: changes.count, by: 10) {
            let part = changes.dropFirst(start).prefix(10).joined(separator: ", ")
            record(.settings, .notice, "\(part) at an operator's request")
        }
        stepRaft(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: lines)
    }

    /// Returns the reason why the leader refuses `change`, or nil if the change is acceptable. Any member can
    /// call this for a dry run, but only the leader can check a new lease duration against the network's
    /// round-trip time.
    public func refusal(ofSettings change: SettingsChange) -> String? {
        if let why = refusal(of: change) { return why }
        let all = document?.changing(change, by: settings).postgresSettings ?? []
        guard all.reduce(0, { $0 + $1.name.utf8.count + $1.value.utf8.count }) > mostSettingBytes else {
            return nil
        }
        return "the cluster-wide Postgres settings may take at most \(mostSettingBytes) bytes"
    }

    /// The maximum total size of the names and values of the cluster-wide Postgres settings, in bytes. The
    /// size is limited because every new version of the replicated cluster document contains all of these
    /// settings.
    private var mostSettingBytes: Int { 16 << 10 }

    /// Returns the reason why `change` must be retried later, or nil if it can begin now. A change to
    /// Postgres settings needs a Raft leader but no running primary, because one of those settings may be
    /// what keeps the primary from starting.
    private func settingsBlocked(_ change: SettingsChange, _ document: ClusterDocument) -> String? {
        if change.isOfPostgres {
            if switchover.isRunning { return CommandAnswer.notNow("a switchover is under way") }
            if !raft.canPropose {
                return CommandAnswer.notNow(
                    "another change of the cluster's configuration is still in progress")
            }
        } else {
            if let reason = changesBlocked(document) { return reason }
            if document.durability.isJoint, change.mode != nil {
                return "synchronous_mode can't be changed while the set of synchronous standbys is being "
                    + "changed. Try again in a moment"
            }
        }
        return absence(for: change, document)
    }

    /// Returns a message that lists the absent members for which `change` must wait, or nil if there are
    /// none.
    ///
    /// A longer lease must reach every member: after `matriarch quorum force`, a member that knows only the
    /// shorter lease would not wait long enough for the old primary to stop writing.
    private func absence(for change: SettingsChange, _ document: ClusterDocument) -> String? {
        guard let lease = change.leaseMilliseconds else { return nil }
        let isLonger = lease > document.leaseMilliseconds
        let absent = document.servers.map(\.id).filter { member in
            member != me && (peers.report(of: member) == nil || isLonger && !isReachable(member))
        }
        guard let first = absent.first else { return nil }
        let names = absent.map(\.name).joined(separator: ", ")
        return
            "all members must receive this change, but \(names) can't be reached. Bring the "
            + "missing members back, or remove those that are gone for good (`matriarch member "
            + "remove \(first)`)"
    }

    /// A message that names a member whose agent version differs from this agent's, or nil if no such member
    /// is known.
    var mixedVersions: String? {
        for member in document?.servers.map(\.id) ?? [] {
            let version = peers.report(of: member)?.report.agentVersion ?? settings.agentVersion
            guard version == settings.agentVersion else {
                return "\(member) runs matriarchd \(version), but \(me) runs \(settings.agentVersion): "
                    + "first upgrade all members to the same version"
            }
        }
        return nil
    }

    /// Returns the reason for refusing `change`, or nil if there is none. A change is refused while the
    /// agents run different versions, because an agent of another version might not know the settings, and
    /// would drop them when it becomes the leader. A lease that is too short for the round trip to the voters
    /// is refused too.
    private func refusal(of change: SettingsChange) -> String? {
        if change.onlyResetsPostgresSettings { return nil }
        if let mixedVersions { return mixedVersions }
        guard let milliseconds = change.leaseMilliseconds else { return nil }
        let wanted = Timings(lease: .milliseconds(milliseconds))
        let voters = document?.voters.all.filter { $0 != me } ?? []
        let way = voters.compactMap(raft.roundTrip).max() ?? .zero
        guard wanted.roundTripBudget <= way else { return nil }
        let left = max(0, wanted.roundTripBudget.milliseconds)
        return
            "a lease of \(milliseconds) ms is too short for this network. The round trip to a voter takes "
            + "\(way.milliseconds) ms, but this lease needs a round trip below \(left) ms. Choose a "
            + "longer lease_duration"
    }

    /// The lease duration that the leader should propose next, in milliseconds. It is nil if no change was
    /// requested, or if the change is already in progress or must wait.
    ///
    /// A longer lease is proposed only after every member, except proxy members, has stored the request on
    /// disk. After `matriarch quorum force`, the remaining members must know how long the old primary may
    /// still accept writes.
    fileprivate var nextLease: Int64? {
        guard let wanted = view.wantedLease, !raft.isLeaseAnnounced, let document else { return nil }
        let isLonger = wanted > document.leaseMilliseconds
        return isLonger && !document.servers.allSatisfy { raft.holdsNewest($0.id) } ? nil : wanted
    }
}

extension ClusterDocument {
    func changing(_ change: SettingsChange, by leader: NodeSettings) -> ClusterDocument {
        var next = self
        for setting in SharedSetting.allCases { setting.definition.apply(change, &next, leader) }
        let gone = Set(change.reset + change.set.map(\.name))
        next.postgresSettings = (postgresSettings.filter { !gone.contains($0.name) } + change.set)
            .sorted { $0.name < $1.name }
        return next
    }

    /// Returns a copy of the cluster document with `synchronous_mode` set to `mode`. After a change to `off`,
    /// commits no longer wait for any standby. After a change from `off`, the set of synchronous members
    /// starts with only the primary, `me`, and standbys are added as usual once they have caught up
    /// (protocol: Durability).
    func changing(_ mode: SyncQuorum.Mode, by me: MemberID) -> ClusterDocument {
        var wanted = mode
        // Setting the mode to `auto` never takes a cluster that already uses synchronous replication back to
        // asynchronous replication.
        if mode == .automatic, durability.isQuorum { wanted = .quorum }
        guard wanted != durability.mode else { return self }
        let keepsSyncSet = durability.isQuorum && wanted != .off
        var next = keepsSyncSet ? self : collapsingDurability(to: me)
        next.durability.mode = wanted
        next.durability.floor = wanted == .quorumStrict ? next.durability.current.acknowledgements : nil
        return next
    }
}

extension ClusterDocument {
    /// Returns one line of command output for each setting whose value differs from that in `old`.
    fileprivate func differences(from old: ClusterDocument) -> [String] {
        sharedDifferences(from: old)
            + changedParameters(since: old).map { name in
                postgresValue(of: name) == nil
                    ? "\(name): no longer set for the whole cluster, so each member uses its own value"
                    : CommandOutputLine.set(name).text
            }
    }

    /// Returns the former and the new value of each setting that differs from that in `old`, so that the
    /// operator can undo the change. Values that may be secrets are hidden, because everybody can read
    /// events.
    fileprivate func history(since old: ClusterDocument) -> [String] {
        sharedDifferences(from: old)
            + changedParameters(since: old).map { name in
                let values = [old, self].map { document in
                    document.postgresValue(of: name).map {
                        SecretSettings.contains(name) ? SecretSettings.placeholder : "'\($0)'"
                    } ?? "not set"
                }
                return "\(name): \(values[0]) → \(values[1])"
            }
    }

    /// Returns a line for each cluster-wide Matriarch setting whose value differs from that in `old`.
    func sharedDifferences(from old: ClusterDocument) -> [String] {
        SharedSetting.allCases.compactMap { setting in
            let (before, now) = (setting.definition.text(old), setting.definition.text(self))
            return before == now ? nil : "\(setting.key): \(before) → \(now)"
        }
    }

    private func changedParameters(since old: ClusterDocument) -> [String] {
        Set((old.postgresSettings + postgresSettings).map(\.name)).sorted().filter {
            postgresValue(of: $0) != old.postgresValue(of: $0)
        }
    }

    private func postgresValue(of name: String) -> String? {
        postgresSettings.first { $0.name == name }?.value
    }
}
