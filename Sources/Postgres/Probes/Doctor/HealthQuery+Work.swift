internal import Supervision

/// The queries about work that a switchover or a failover interrupts.
extension HealthQuery {
    /// Finds the ten oldest sessions whose transaction or statement has run for more than 5 s, or that are
    /// building an index. The text of a statement is not reported, because it may contain secrets.
    ///
    /// Autovacuum is left out, because it starts again by itself. CREATE INDEX CONCURRENTLY consists of
    /// several transactions, so the start of the statement counts too.
    static let longRunningWork = HealthQuery(
        subject: "work", severity: .warning,
        statement: """
            select format(
                'a switchover cuts %s of process %s (role %I, database %I%s), which has run for %s s%s%s',
                coalesce(i.command, c.command, case when v.pid is not null then 'VACUUM' end,
                         'the transaction'),
                a.pid, a.usename, a.datname, ', application "' || nullif(a.application_name, '') || '"',
                floor(extract(epoch from now() - began)),
                case when i.command like '%CONCURRENTLY' then '. That leaves an invalid index' end,
                case when row_number() over (order by began) = 10 and count(*) over () > 10
                     then format('. %s more sessions are not listed', count(*) over () - 10) end), null
            from pg_stat_activity a
                 left join pg_stat_progress_create_index i using (pid)
                 left join pg_stat_progress_cluster c using (pid)
                 left join pg_stat_progress_vacuum v using (pid),
                 least(xact_start, case when state = 'active' then query_start end) began
            where a.backend_type = 'client backend' and a.pid <> pg_backend_pid() and a.xact_start is not null
                  and a.application_name <> '\(PostgresInstance.applicationName)'
                  and (began < now() - interval '5 s' or i.pid is not null)
            order by began limit 10
            """)

    /// Finds the indexes that an interrupted CREATE INDEX CONCURRENTLY or REINDEX CONCURRENTLY has left. The
    /// names of the leftovers of a REINDEX end in `_ccnew` or `_ccold`, and the original index still works.
    static let invalidIndexes = HealthQuery(
        subject: "indexes", severity: .warning,
        statement: """
            select format('the index %s in database %s is invalid, so queries do not use it. A concurrent '
                          || 'build of the index has failed or was interrupted',
                          indexrelid::regclass, current_database()),
                   format('in that database: %s index concurrently %s',
                          case when relname ~ '_cc(new|old)[0-9]*$' then 'drop' else 'reindex' end,
                          indexrelid::regclass)
            from pg_index join pg_class on pg_class.oid = indexrelid
            where not pg_is_in_recovery() and not indisvalid and relkind = 'i' and not exists (
                select from pg_locks
                where relation = indrelid and mode = 'ShareUpdateExclusiveLock' and granted
                      and database = (select oid from pg_database where datname = current_database())
                      and pid not in (select pid from pg_stat_progress_vacuum))
            order by 1 limit 20
            """)
}
