/// A major version of PostgreSQL, with the features that the version has
/// (docs/internals/postgres-versions.md).
package struct PostgresVersion {
    /// The major version number. It is 0 if the version is unknown, and `has` is then false for every
    /// feature.
    package let major: Int

    static let supported = 14...19

    /// A capability or behavior that PostgreSQL has from a certain major version on.
    struct Feature {
        /// The behavior that every supported version has.
        static let baseline = Feature(since: PostgresVersion.supported.lowerBound)
        /// `pg_database.datcollversion` records the collation version of a database.
        static let databaseCollationVersions = Feature(since: 15)
        static let unloggedSequences = Feature(since: 15)
        /// `pg_basebackup` has the option `--target`.
        static let backupTargets = Feature(since: 15)
        /// The replication command `READ_REPLICATION_SLOT` exists.
        static let readReplicationSlot = Feature(since: 15)
        /// The setting `transaction_timeout` exists.
        static let transactionTimeout = Feature(since: 17)
        /// Event triggers can fire at login, and the setting `event_triggers` turns all of them off.
        static let loginTriggers = Feature(since: 17)
        /// The shutdown checkpoint saves the position of every logical slot.
        static let slotPositionsSavedAtShutdown = Feature(since: 17)
        /// An upgrade with `pg_upgrade` preserves logical slots and the state of subscriptions, if the old
        /// cluster has at least this version.
        static let upgradeKeepsLogicalReplication = Feature(since: 17)
        /// `initdb` turns data checksums on unless it is told not to.
        static let checksumsByDefault = Feature(since: 18)
        /// An upgrade with `pg_upgrade` preserves most planner statistics, if the new cluster has at least
        /// this version.
        static let upgradeKeepsStatistics = Feature(since: 18)
        /// `ANALYZE ONLY` leaves out a table's partitions.
        static let analyzeOnly = Feature(since: 18)
        /// A physical replication slot cannot be used again after it has been invalidated.
        static let invalidSlotsStayInvalid = Feature(since: 18)
        /// Logical slots need only `wal_level = replica`.
        static let logicalDecodingOnDemand = Feature(since: 19)
        /// The same `max_locks_per_transaction` allows only half as many locks as in earlier versions, and
        /// the default of that setting is 128 instead of 64.
        static let fixedLockTable = Feature(since: 19)
        /// RADIUS authentication is not supported, and `standard_conforming_strings` is always on.
        static let noLegacies = Feature(since: 19)

        /// The first major version that has the feature.
        let since: Int
    }

    func has(_ feature: Feature) -> Bool { major >= feature.since }

    /// The first minor release of this major version in which commits wait for synchronous standbys from the
    /// moment the server starts. Earlier releases can skip the wait just after startup. It is nil if no
    /// release of this major version has that bug.
    var firstMinorThatWaits: Int? { [14: 18, 15: 13, 16: 9, 17: 5][major] }
}
