internal import FoundationEssentials
internal import Platform

/// Records how the primary's collations behave, and when that behaviour last changed
/// (docs/internals/differences.md). An index is only valid under the collation behaviour that it was built
/// with.
///
/// The record is stored inside Postgres and is replicated with the data. Each member can therefore compare
/// its own collations with the record, even while no primary is running.
struct CollationRecord: Codable, Equatable {
    /// A fingerprint of how one aspect of a collation, such as its sort order, behaves on one machine.
    struct CollationFingerprint: Codable, Equatable {
        /// The version that the collation's library reports; nil when it reports none.
        var version: String?
        /// A hash of the results that the collation gives for a fixed sample of text.
        var digest: String

        /// Whether the two fingerprints describe the same behaviour. If both have a version, the versions
        /// must be equal too, because the text sample can't reveal every change of the sort order.
        func matches(_ other: CollationFingerprint) -> Bool {
            digest == other.digest && (version == nil || other.version == nil || version == other.version)
        }
    }

    /// A point in time, expressed as the server's next OID and next transaction ID. An index that is built
    /// after this point has a later `relfilenode`, and its row in `pg_class` has a later `xmin`.
    struct OIDAndXID: Codable, Equatable {
        var oid: UInt32
        var xid: UInt32

        /// Whether this moment is recent enough to tell old indexes from new ones. Both counters wrap around,
        /// so a moment that lies too far before `now` would make every index look old.
        func isComparable(with now: OIDAndXID) -> Bool { max(now.oid &- oid, now.xid &- xid) < 1 << 30 }
    }

    /// The recorded state of one aspect of one collation.
    struct Entry: Codable, Equatable {
        var behaviour: CollationFingerprint
        /// The moment at which the behaviour last changed. Indexes that were built earlier must be rebuilt.
        /// The value is nil when no such index is left.
        var changedAt: OIDAndXID?
        /// The earlier versions of this collation for which a rebuild of the indexes has already been
        /// requested. PostgreSQL's catalogs may still show such a version, and that must not count as another
        /// change.
        var outdatedVersions: [String] = []
    }

    /// One entry for each aspect of each collation in use, keyed by `CollationUse.key`.
    var entries: [String: Entry] = [:]

    /// Returns a phrase that says how a standby's collation differs from the collation that the indexes were
    /// built with. Returns nil if there is no difference.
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

    /// Updates the record with the current behaviour of one of the primary's collations. If the behaviour has
    /// changed, the entry also stores the moment of the change.
    ///
    /// - Parameter now: Returns the current moment. It is called only if the collation has changed.
    mutating func observe<Failure>(_ use: CollationUse, now: () throws(Failure) -> OIDAndXID) throws(Failure)
    {
        var entry = entries[use.key] ?? Entry(behaviour: use.behaviour)
        var hasChanged = !entry.behaviour.matches(use.behaviour)
        if hasChanged, let former = entry.behaviour.version, !entry.outdatedVersions.contains(former) {
            entry.outdatedVersions.append(former)
        }
        // If the catalog shows an outdated version that the record does not list, the library was changed
        // before any primary recorded this collation. That counts as a change too.
        if let outdated = use.outdatedVersion, !entry.outdatedVersions.contains(outdated) {
            entry.outdatedVersions.append(outdated)
            hasChanged = true
        }
        if hasChanged || use.behaviour.version != nil { entry.behaviour = use.behaviour }
        if hasChanged { entry.changedAt = try now() }
        entries[use.key] = entry
    }

    /// Removes the entries whose keys are not in `used`, and clears `changedAt` in the entries whose keys are
    /// not in `stale`. Both sets must cover all databases, or a pending rebuild could be forgotten.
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
