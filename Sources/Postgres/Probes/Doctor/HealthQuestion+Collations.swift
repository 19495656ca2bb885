internal import Supervision

/// Collations whose library has changed since they were created, and the indexes that they sort.
extension HealthQuestion {
    static let databaseCollations = HealthQuestion(
        subject: "collation", severity: .warning, needs: .databaseCollationVersions,
        statement: """
            select 'database ' || datname || ' was made with version ' || datcollversion
                       || ' of its collation, this machine has ' || pg_database_collation_actual_version(oid)
                       || ': indexes on text may miss rows',
                   'run the same OS release on all members; then reindex, and: alter database '
                       || quote_ident(datname) || ' refresh collation version'
            from pg_database where datcollversion <> pg_database_collation_actual_version(oid)
            order by datname
            """)

    static func collationsInDatabase() -> [HealthQuestion] {
        [namedCollations, indexesOfNamedCollations, indexesOfDatabaseCollation]
    }

    /// Only the collations in use are asked for their version: another may not be installed.
    private static let isOutdated = """
        case when oid in (select refobjid from pg_depend where refclassid = 'pg_collation'::regclass)
             then collversion <> pg_collation_actual_version(oid) end
        """

    private static let namedCollations = HealthQuestion(
        subject: "collation", severity: .warning,
        statement: """
            select 'database ' || current_database() || ' was made with version ' || collversion
                       || ' of collation ' || collname || ', this machine has '
                       || pg_collation_actual_version(oid) || ': indexes on text may miss rows',
                   'run the same OS release on all members; then reindex, and: alter collation '
                       || oid::regcollation || ' refresh version'
            from pg_collation where \(isOutdated) order by collname limit 20
            """)

    private static let indexesOfNamedCollations = HealthQuestion(
        subject: "collation", severity: .warning,
        statement: indexes(
            sortedBy: "select oid from pg_collation where \(isOutdated)", "their own collations"))

    private static let indexesOfDatabaseCollation = HealthQuestion(
        subject: "collation", severity: .warning, needs: .databaseCollationVersions,
        statement: indexes(
            sortedBy: """
                select '"default"'::regcollation::oid from pg_database
                where datname = current_database()
                      and datcollversion <> pg_database_collation_actual_version(oid)
                """, "the database's collation"))

    /// Hash indexes and the pattern operator classes do not depend on the order. Those of a partitioned table
    /// are listed by partition.
    private static func indexes(sortedBy collations: String, _ what: String) -> String {
        """
        select 'these indexes of database ' || current_database() || $$ need a reindex, for \(what): $$
                   || \(someNames),
               'when all members run the same OS release, on the primary, in that database: '
                   || case when count(*) > 10
                           then 'reindex database concurrently ' || quote_ident(current_database())
                           else string_agg('reindex index concurrently ' || oid::regclass, '; ')
                      end
        from pg_class
        where relkind = 'i' and relam <> (select oid from pg_am where amname = 'hash') and oid in (
            select indexrelid
            from pg_index, unnest(indcollation::oid[], indclass::oid[]) as key (sorting, class)
            where sorting in (\(collations))
                  and class not in (select oid from pg_opclass where opcname like '%\\_pattern\\_ops'))
        having count(*) > 0
        """
    }
}
