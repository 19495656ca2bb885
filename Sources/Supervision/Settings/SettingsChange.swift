import Consensus

/// A setting of Postgres that all members are to have, as the operator gave it.
public struct PostgresSetting: Hashable, Codable, Sendable {
    public var name: String
    public var value: String

    public init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}

/// An operator's change to the settings that the whole cluster shares. A nil field stays as it is.
public struct SettingsChange: Hashable, Codable, Sendable {
    public var leaseMilliseconds: Int64?
    public var suspendsPrimary: Bool?
    public var mode: Durability.Mode?
    public var maximumLagOnFailover: UInt64?
    /// 0 turns it off.
    public var maximumReplayMilliseconds: Int64?
    public var tls: Bool?
    public var tlsNames: [String]?
    public var tuning: Bool?
    /// In per cent; 0 turns it off.
    public var diskReadOnlyAt: Int?
    public var keepsSessions: Bool?
    public var terminatesTLS: Bool?
    /// Postgres settings to set on all members.
    public var set: [PostgresSetting] = []
    /// Postgres settings that go back to the values in each member's own files.
    public var reset: [String] = []

    public init() {}

    /// The change touches only settings of Postgres, by which no agent decides anything.
    fileprivate var isOfPostgres: Bool { !SharedSetting.allCases.contains { $0.isChanged(by: self) } }
    fileprivate var onlyTakesBack: Bool { isOfPostgres && set.isEmpty }
}

extension AnswerLine {
    /// The leader's line for a setting of Postgres that has a new value.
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
    /// On the leader: proposes the new values in the document. Each member then applies them to its Postgres
    /// (protocol: Settings).
    mutating func judgeSettings(_ change: SettingsChange, _ document: ClusterDocument) -> CommandAnswer {
        if let reason = settingsBlocked(change, document) { return .tryAgain(reason) }
        if let why = refusal(ofSettings: change) { return .refused(why) }
        let next = document.changing(change, by: settings)
        let lines = next.differences(from: document)
        if lines.isEmpty, next.security == document.security {
            return CommandAnswer(
                verdict: .accepted, lines: ["nothing was changed: the settings already have these values"])
        }
        if !lines.isEmpty {
            record(.settings, .notice, "\(lines.joined(separator: ", ")) at an operator's request")
        }
        drive(.propose(next))
        return CommandAnswer(verdict: .accepted, lines: lines)
    }

    /// Why the leader refuses the change. For a dry run any member can tell, except for the round trip.
    public func refusal(ofSettings change: SettingsChange) -> String? {
        if let why = refusal(of: change) { return why }
        let all = document?.changing(change, by: settings).postgresSettings ?? []
        guard all.reduce(0, { $0 + $1.name.utf8.count + $1.value.utf8.count }) > mostSettingBytes else {
            return nil
        }
        return "the cluster-wide Postgres settings may take at most \(mostSettingBytes) bytes"
    }

    /// The shared Postgres settings are limited because every new document carries them.
    private var mostSettingBytes: Int { 16 << 10 }

    /// Why the change cannot begin now, though a later try may. A change of Postgres settings needs a leader
    /// but no open primary, because one of those settings may be what keeps the primary from opening.
    private func settingsBlocked(_ change: SettingsChange, _ document: ClusterDocument) -> String? {
        if change.isOfPostgres {
            if switchover.isRunning { return Node.notNow("a switchover is under way") }
            if !raft.canPropose {
                return Node.notNow("another change of the cluster's configuration is still in progress")
            }
        } else {
            if let reason = changesBlocked(document) { return reason }
            if document.durability.isJoint, change.mode != nil {
                return "synchronous_mode can't be changed while the set of synchronous standbys is being "
                    + "changed. Try again in a moment"
            }
        }
        return change.onlyTakesBack ? nil : absence(for: change, document)
    }

    /// Names the members that the change must wait for. One that never reported may run the last release,
    /// which lacks the newest settings. One that misses a longer lease could be forced into a new quorum
    /// while the others still write under that lease.
    private func absence(for change: SettingsChange, _ document: ClusterDocument) -> String? {
        let isLonger = change.leaseMilliseconds.map { $0 > document.leaseMilliseconds } ?? false
        let isNew = [SharedSetting.leaseExpiry, .maximumReplayTime, .proxyTLS]
            .contains { $0.isChanged(by: change) }
        guard isNew || change.leaseMilliseconds != nil else { return nil }
        let absent = document.servers.map(\.id).filter { member in
            member != me && (report(of: member) == nil || isLonger && !isReachable(member))
        }
        guard let first = absent.first else { return nil }
        let names = absent.map(\.name).joined(separator: ", ")
        return
            "all members must receive this change, but \(names) can't be reached. Bring the "
            + "missing members back, or remove those that are gone for good (`matriarch member "
            + "remove \(first)`)"
    }

    /// Names a member whose agent is of another version.
    var mixedVersions: String? {
        for member in document?.servers.map(\.id) ?? [] {
            let version = report(of: member)?.report.agentVersion ?? settings.agentVersion
            guard version == settings.agentVersion else {
                return "\(member) runs matriarchd \(version), but \(me) runs \(settings.agentVersion): "
                    + "first upgrade all members to the same version"
            }
        }
        return nil
    }

    /// Refuses mixed agent versions, because another version might not know the settings and drop them when
    /// it leads. Also refuses a lease that is too short for the round trip to the voters.
    private func refusal(of change: SettingsChange) -> String? {
        if change.onlyTakesBack { return nil }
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

    /// The lease to propose, in milliseconds; nil when no change is wanted, or one is under way.
    ///
    /// A longer lease waits until every member but the proxies has the request on disk. A member that is
    /// forced into a new quorum must know how long the others may still write.
    var nextLease: Int64? {
        guard let wanted = view.wantedLease, !raft.isLeaseAnnounced, let document else { return nil }
        let isLonger = wanted > document.leaseMilliseconds
        return isLonger && !document.servers.allSatisfy { raft.holdsNewest($0.id) } ? nil : wanted
    }
}

extension ClusterDocument {
    func changing(_ change: SettingsChange, by leader: NodeSettings) -> ClusterDocument {
        var next = self
        for setting in SharedSetting.allCases { setting.apply(change, to: &next, by: leader) }
        let gone = Set(change.reset + change.set.map(\.name))
        next.postgresSettings = (postgresSettings.filter { !gone.contains($0.name) } + change.set)
            .sorted { $0.name < $1.name }
        return next
    }

    /// A change to `off` stops all waiting for standbys. After a change from `off` the synchronous set is the
    /// primary alone, and standbys join as usual once they have caught up (protocol: Durability).
    func changing(_ mode: Durability.Mode, by me: MemberID) -> ClusterDocument {
        var wanted = mode
        // A cluster that has reached quorum mode never leaves it by `auto`.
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
    /// One line for each setting that differs from `old`. The values of Postgres settings are left out: they
    /// may be secrets, and everybody can read events.
    fileprivate func differences(from old: ClusterDocument) -> [String] {
        var lines: [String] = []
        for setting in SharedSetting.allCases {
            let (before, now) = (setting.text(in: old), setting.text(in: self))
            if before != now { lines.append("\(setting.key): \(before) → \(now)") }
        }
        for name in Set((old.postgresSettings + postgresSettings).map(\.name)).sorted() {
            let value = postgresValue(of: name)
            guard value != old.postgresValue(of: name) else { continue }
            lines.append(
                value == nil
                    ? "\(name): no longer set for the whole cluster, so each member uses its own value"
                    : AnswerLine.set(name).text)
        }
        return lines
    }

    private func postgresValue(of name: String) -> String? {
        postgresSettings.first { $0.name == name }?.value
    }
}
