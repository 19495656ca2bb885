/// Builds the SQL queries that list Postgres's files in the data directory of another member, for a clone or
/// a rewind. The queries need only the functions that pg_rewind uses. They never access other files in that
/// directory, such as configuration files or the operator's files.
enum SourceFileQueries {
    /// Returns a `WITH` clause that defines the table `file (path, size, isdir)` of Postgres's files. The
    /// caller appends a `SELECT`.
    ///
    /// - Parameter condition: an SQL condition on `name` and `parent.path`. An entry that does not match is
    ///   skipped, together with everything below it.
    private static func walk(major: Int, where condition: String = "true") -> String {
        let top = (PostgresFiles.directories + ["PG_VERSION"]).joined(separator: "|")
        let known = PostgresFiles.patterns.sorted { $0.key < $1.key }.map {
            "when parent.path = '\($0.key)' then name ~ '^(\($0.value))$'"
        }
        // "offset 0" keeps the planner from calling `pg_stat_file` on a file before the file's name has
        // passed the filter.
        return """
            with recursive file (path, size, isdir) as (
                select '.'::text, 0::bigint, true
                union all
                select entry.path, this.size, this.isdir
                from (select path from file where isdir offset 0) parent,
                    lateral (
                        select case parent.path when '.' then name else parent.path || '/' || name end as path
                        from pg_ls_dir(parent.path, true, false) name
                        where (\(condition)) and case
                            when parent.path = '.' then name ~ '^(\(top))$'
                            \(known.joined(separator: " "))
                            when parent.path ~ '^pg_tblspc/[0-9]+$' then name ~ '^PG_\(major)_[0-9]+$'
                            else name <> 'lost+found' and name !~ '^pgsql_tmp' end
                        offset 0) entry,
                    pg_stat_file(entry.path, true) this)

            """
    }

    /// Returns a replacement for the query with which pg_rewind lists the source's files. It has the same
    /// columns: path, size, whether the entry is a directory, and link target.
    ///
    /// WAL segments and their archive status files are left out, because pg_rewind would copy all of them,
    /// and replay needs only a few.
    static func listing(major: Int) -> String {
        let isSegment = "parent.path in ('pg_wal', 'pg_wal/archive_status') and name ~ '^[0-9A-F]{24}'"
        return walk(major: major, where: "not (\(isSegment))") + """
            select path, size, isdir, pg_tablespace_location(space.oid)
            from file left join pg_tablespace space on path = 'pg_tblspc/' || space.oid where path <> '.'
            """
    }

    /// Returns a query that opens the files, and fails with the name of the first file that the server can't
    /// open. Database directories and WAL segments are skipped, because Postgres opens those itself in normal
    /// operation.
    static func openingAll(major: Int) -> String {
        walk(major: major, where: "name !~ '^([0-9]+([._].*)?|[0-9A-F]{24})$'")
            + "select count(pg_read_binary_file(path, 0, 0, true)) from file where not isdir and size > 0"
    }

    /// Returns a query for the total size in bytes of the data directory without WAL, plus the tablespaces
    /// whose OIDs are in `tablespaces`.
    static func size(major: Int, tablespaces: [String]) -> String {
        let wanted = "parent.path <> 'pg_tblspc' or name = any('{\(tablespaces.joined(separator: ","))}')"
        return walk(major: major, where: "name <> 'pg_wal' and (\(wanted))")
            + "select coalesce(sum(size), 0) from file where not isdir"
    }
}
