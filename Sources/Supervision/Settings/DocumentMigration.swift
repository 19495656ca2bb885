import Consensus

// This file brings a cluster document that an earlier release stored into today's shape
// (docs/internals/compatibility.md). The leader commits the result like any other change, because all copies
// of one version must be equal.

extension Rule {
    static let migrateDocument = primaryChange(
        "migrate-document",
        why: "All members are upgraded, so the leader updates the cluster's stored configuration.",
        { $0.migratedDocument }
    ) { document, migrated in
        let changes = migrated.sharedDifferences(from: document)
        document = migrated
        let text = "the cluster's stored configuration is updated for this release"
        guard !changes.isEmpty else { return text }
        return text + ", and settings that nobody chose get today's defaults: "
            + changes.joined(separator: ", ")
    }
}

extension Node {
    /// The document in today's shape. It is nil if the document has that shape, and until every member has
    /// reported which settings were chosen.
    fileprivate var migratedDocument: ClusterDocument? {
        guard let document, document.needsMigration, !switchover.isRunning else { return nil }
        var chosen = settings.chosenSettings
        for member in document.servers where member.id != me {
            guard let theirs = peers.report(of: member.id)?.report.chosenSettings else { return nil }
            chosen += theirs
        }
        return document.migrated(keeping: chosen, formerSource: hostsToExempt(), freshKey: settings.freshKey)
    }
}

extension ClusterDocument {
    static let currentSchema = 1

    var needsMigration: Bool { schema < Self.currentSchema }

    /// Whether release 0.4 promoted this cluster, and so did not record the hosts of the former source. Only
    /// a cluster that began as a standby cluster has no `founding`.
    var lacksFormerSource: Bool { founding == nil && source == nil && formerSource == nil }

    /// Returns the document in today's shape.
    ///
    /// - Parameters:
    ///   - chosen: the keys of the settings that keep their value although the document stores none.
    ///   - hosts: the hosts that the members have in `standby_source`.
    ///   - freshKey: the cluster's master key, if it has none yet.
    func migrated(
        keeping chosen: [String], formerSource hosts: [SourceConnectionSettings.Host], freshKey: String
    ) -> ClusterDocument {
        var next = self
        next.schema = Self.currentSchema
        let unchosen = unstoredSettings.filter { !chosen.contains($0.key) }
        next.suspendsPrimary = suspendsPrimary || unchosen.contains(.leaseExpiry)
        next.terminatesTLS = terminatesTLS || unchosen.contains(.proxyTLS)
        next.security = security ?? SecurityConfiguration(key: freshKey)
        if lacksFormerSource { next.formerSource = hosts }
        return next
    }
}

extension NodeSettings {
    /// The keys of the settings that an operator has evidently chosen. Releases before 0.7 store
    /// `lease_expiry = stop` and `proxy_tls = passthrough` by leaving the field out, so only the node's
    /// configuration and its journal can tell a choice from an old default.
    var chosenSettings: [String] {
        var chosen = changedSettings
        if initial.suspendsPrimary == false { chosen.append(.leaseExpiry) }
        if initial.terminatesTLS == false { chosen.append(.proxyTLS) }
        return chosen.map(\.key)
    }
}

extension SharedSetting {
    /// Returns the settings that `texts`, the texts of stored `settings` events, show as changed. Every
    /// release has written a change as "key: old → new".
    public static func changed(inEvents texts: [String]) -> [SharedSetting] {
        let words = Set(texts.flatMap { $0.split(separator: " ") })
        return allCases.filter { words.contains("\($0.key):") }
    }
}
