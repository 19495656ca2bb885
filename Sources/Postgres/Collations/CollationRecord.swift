internal import FoundationEssentials
internal import Platform

/// How the collations behave with which the primary maintains the indexes, and when that behaviour last
/// changed (docs/internals/differences.md). The record is stored in the data, so each member can compare its
/// own collations with it even while no primary runs.
struct CollationRecord: Codable, Equatable {
    /// What one aspect of a collation does on one machine.
    struct Behaviour: Codable, Equatable {
        /// The version that the collation's library reports; nil when it reports none.
        var version: String?
        /// A hash of the results for a fixed sample of text.
        var digest: String

        /// A version counts too, because the sample can't show every change of the sort order.
        func matches(_ other: Behaviour) -> Bool {
            digest == other.digest && (version == nil || other.version == nil || version == other.version)
        }
    }

    /// The next object ID and the next transaction ID at one moment. An index that is built later has a
    /// later file number, and a later row in `pg_class`.
    struct Moment: Codable, Equatable {
        var oid: UInt32
        var xid: UInt32

        /// Both counters wrap around, so a moment that lies too far back would make every index look old.
        func isComparable(with now: Moment) -> Bool { max(now.oid &- oid, now.xid &- xid) < 1 << 30 }
    }

    struct Entry: Codable, Equatable {
        var behaviour: Behaviour
        /// The indexes from before this moment must be rebuilt. Nil when none is left.
        var changedAt: Moment?
        /// The outdated versions in PostgreSQL's catalogs for which a rebuild has already been asked.
        var outdatedVersions: [String] = []
    }

    /// The entries, by `CollationUse.key`.
    var entries: [String: Entry] = [:]

    /// Says how a standby's collation differs from the one that the indexes need; nil when it does not.
    func difference(of use: CollationUse) -> String? {
        let needed = entries[use.key]?.behaviour
        guard needed.map({ !$0.matches(use.behaviour) }) ?? (use.outdatedVersion != nil) else { return nil }
        if let wanted = needed == nil ? use.outdatedVersion : needed?.version,
            let own = use.behaviour.version, wanted != own
        {
            return "has version \(own) on this member, but the indexes need version \(wanted)"
        }
        return "\(use.aspect.verb) differently on this member than on the primary"
    }

    /// Records a collation of the primary.
    ///
    /// - Parameter now: called only if the collation has changed.
    mutating func observe<Failure>(_ use: CollationUse, now: () throws(Failure) -> Moment) throws(Failure) {
        var entry = entries[use.key] ?? Entry(behaviour: use.behaviour)
        var hasChanged = !entry.behaviour.matches(use.behaviour)
        if hasChanged, let former = entry.behaviour.version, !entry.outdatedVersions.contains(former) {
            entry.outdatedVersions.append(former)
        }
        // The library was changed before any primary had recorded this collation.
        if let outdated = use.outdatedVersion, !entry.outdatedVersions.contains(outdated) {
            entry.outdatedVersions.append(outdated)
            hasChanged = true
        }
        if hasChanged || use.behaviour.version != nil { entry.behaviour = use.behaviour }
        if hasChanged { entry.changedAt = try now() }
        entries[use.key] = entry
    }

    /// Drops what is no longer needed. The arguments must cover all databases.
    mutating func prune(used: Set<String>, withStaleIndexes stale: Set<String>) {
        entries = entries.filter { used.contains($0.key) }
        for key in entries.keys where !stale.contains(key) { entries[key]?.changedAt = nil }
    }
}

extension CollationRecord {
    init(readBy session: Connection, until deadline: Deadline) throws(PostgresError) {
        let setting = RoleSetting.collations
        guard let text = try setting.read(by: session, until: deadline) else {
            self.init()
            return
        }
        do { self = try JSONDecoder().decode(Self.self, from: Data(text.utf8)) } catch {
            throw .refused(
                "reading \(setting.name)",
                "changes of collations can't be detected, because the agent's record of them is "
                    + "unreadable. The record is stored in the role setting \(setting.name) (see "
                    + "pg_db_role_setting)")
        }
    }

    func write(by session: Connection, until deadline: Deadline) throws(PostgresError) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let data: Data
        do { data = try encoder.encode(self) } catch { throw .refused("encoding the collations", "\(error)") }
        let text = entries.isEmpty ? nil : String(decoding: data, as: UTF8.self)
        try RoleSetting.collations.write(text, by: session, until: deadline)
    }
}
