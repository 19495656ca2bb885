internal import Supervision

/// The queries of `matriarch doctor` that find collations whose version in PostgreSQL's catalog differs from
/// the version of the primary's collation library.
///
/// These queries return rows only on the primary. The readiness check `collations` covers the standbys, and
/// the alarm `reindex-needed` lists the affected indexes.
extension HealthQuery {
    /// The advice to refresh a collation's version only as the last step. A refresh overwrites the recorded
    /// version, so PostgreSQL no longer shows that the collation has changed.
    private static let refreshAdvice =
        "'first wait until all members have the same operating system and the alarm reindex-needed has "
        + "cleared. Then run on the primary'"

    static let databaseCollations = HealthQuery(
        subject: "collation", severity: .warning, needs: .databaseCollationVersions,
        statement: """
            select 'database ' || datname || ' was made with version ' || datcollversion
                       || ' of its collation, but the primary now has version '
                       || pg_database_collation_actual_version(oid),
                   \(refreshAdvice) || ': alter database ' || quote_ident(datname)
                       || ' refresh collation version'
            from pg_database
            where not pg_is_in_recovery() and datcollversion <> pg_database_collation_actual_version(oid)
            order by datname
            """)

    static let collationsInDatabase = [namedCollations, partitionBounds]

    /// An SQL condition that is true for a collation that is in use and whose recorded version is outdated.
    /// The actual version is requested only for collations in use, because the locale of an unused collation
    /// may not be installed.
    private static let isOutdated = """
        case when oid in (select refobjid from pg_depend where refclassid = 'pg_collation'::regclass)
             then collversion <> pg_collation_actual_version(oid) end
        """

    private static let namedCollations = HealthQuery(
        subject: "collation", severity: .warning,
        statement: """
            select 'database ' || current_database() || ' was made with version ' || collversion
                       || ' of collation ' || collname || ', but the primary now has version '
                       || pg_collation_actual_version(oid),
                   \(refreshAdvice) || ', in that database: alter collation ' || oid::regcollation
                       || ' refresh version'
            from pg_collation where not pg_is_in_recovery() and \(isOutdated) order by collname limit 20
            """)

    private static let partitionBounds = HealthQuery(
        subject: "collation", severity: .warning, needs: .databaseCollationVersions,
        statement: """
            select 'the collation of the range partition key has changed for these tables of database '
                       || current_database() || ', so rows may be in the wrong partition: ' || \(someNames),
                   'compare each partition''s rows with its bounds before you refresh the collation version'
            from pg_class join pg_partitioned_table on partrelid = oid
            where not pg_is_in_recovery() and partstrat = 'r' and partcollation::oid[] && array(
                select oid from pg_collation where \(isOutdated)
                union all select '"default"'::regcollation from pg_database
                where datname = current_database()
                      and datcollversion <> pg_database_collation_actual_version(oid))
            having count(*) > 0
            """)
}
