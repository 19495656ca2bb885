/// A major version of PostgreSQL and what it can do (docs/internals/postgres-versions.md).
package struct PostgresVersion {
    /// 0 when the version is not known. Such a version has no feature.
    package let major: Int

    static let supported = 14...19

    struct Feature {
        /// What every supported version has.
        static let baseline = Feature(since: PostgresVersion.supported.lowerBound)
        /// `pg_database.datcollversion` records the collation version of a database.
        static let databaseCollationVersions = Feature(since: 15)
        static let unloggedSequences = Feature(since: 15)
        /// `pg_basebackup` has `--target`.
        static let backupTargets = Feature(since: 15)
        /// The replication command `READ_REPLICATION_SLOT` exists.
        static let readReplicationSlot = Feature(since: 15)
        /// The setting `transaction_timeout` exists.
        static let transactionTimeout = Feature(since: 17)
        /// Event triggers can fire at login, and the setting `event_triggers` turns all of them off.
        static let loginTriggers = Feature(since: 17)
        /// The shutdown checkpoint saves the position of every logical slot.
        static let slotPositionsSavedAtShutdown = Feature(since: 17)
        /// `pg_upgrade` from this version keeps logical slots and the state of subscriptions.
        static let upgradeKeepsLogicalReplication = Feature(since: 17)
        /// `initdb` turns data checksums on unless it is told not to.
        static let checksumsByDefault = Feature(since: 18)
        /// `pg_upgrade` to this version keeps most of the planner's statistics.
        static let upgradeKeepsStatistics = Feature(since: 18)
        /// `ANALYZE ONLY` leaves out a table's partitions.
        static let analyzeOnly = Feature(since: 18)
        /// A physical slot that was invalidated can't be used again.
        static let invalidSlotsStayInvalid = Feature(since: 18)
        /// Logical slots need only `wal_level = replica`.
        static let logicalDecodingOnDemand = Feature(since: 19)
        /// The lock table holds half as many locks for a `max_locks_per_transaction`, whose default is 128.
        static let fixedLockTable = Feature(since: 19)
        /// RADIUS is gone, and `standard_conforming_strings` is always on.
        static let noLegacies = Feature(since: 19)

        /// The first major version that has the feature.
        let since: Int
    }

    func has(_ feature: Feature) -> Bool { major >= feature.since }

    /// The first minor release in which commits wait for standbys right from the start of the server; nil
    /// where all releases do.
    var firstMinorThatWaits: Int? { [14: 18, 15: 13, 16: 9, 17: 5][major] }
}
