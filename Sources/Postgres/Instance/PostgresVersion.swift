/// A major version of PostgreSQL and what it can do (docs/internals/postgres-versions.md).
package struct PostgresVersion {
    /// 0 when the version is not known. Such a version has no feature.
    package let major: Int

    static let supported = 14...18

    enum Feature {
        /// What every supported version has.
        case baseline
        /// `pg_database.datcollversion` records the collation version of a database.
        case databaseCollationVersions
        case unloggedSequences
        /// The setting `transaction_timeout` exists.
        case transactionTimeout
        /// Event triggers can fire at login, and the setting `event_triggers` turns all of them off.
        case loginTriggers
        /// The shutdown checkpoint saves the position of every logical slot.
        case slotPositionsSavedAtShutdown
        /// `pg_upgrade` from this version keeps logical slots and the state of subscriptions.
        case upgradeKeepsLogicalReplication
        /// `initdb` turns data checksums on unless it is told not to.
        case checksumsByDefault
        /// `pg_upgrade` to this version keeps most of the planner's statistics.
        case upgradeKeepsStatistics

        /// The first major version that has the feature.
        var since: Int {
            switch self {
            case .baseline: PostgresVersion.supported.lowerBound
            case .databaseCollationVersions: 15
            case .unloggedSequences: 15
            case .transactionTimeout: 17
            case .loginTriggers: 17
            case .slotPositionsSavedAtShutdown: 17
            case .upgradeKeepsLogicalReplication: 17
            case .checksumsByDefault: 18
            case .upgradeKeepsStatistics: 18
            }
        }
    }

    func has(_ feature: Feature) -> Bool { major >= feature.since }

    /// The first minor release in which commits wait for standbys right from the start of the server; nil
    /// where all releases do.
    var firstMinorThatWaits: Int? { [14: 18, 15: 13, 16: 9, 17: 5][major] }
}
