/// Questions to another member about the files of Postgres in its data directory. They use the functions that
/// pg_rewind uses, and never look at that member's own files.
enum SourceFiles {
    /// Defines `file (path, size, isdir)` for the statement that follows.
    ///
    /// - Parameter condition: which of the names to look at, and below.
    private static func walk(major: Int, where condition: String = "true") -> String {
        let top = (PostgresFiles.directories + ["PG_VERSION"]).joined(separator: "|")
        let known = PostgresFiles.patterns.sorted { $0.key < $1.key }.map {
            "when parent.path = '\($0.key)' then name ~ '^(\($0.value))$'"
        }
        // "offset 0" keeps the planner from looking at a file before its name is checked.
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

    /// Answers as pg_rewind's own question for the files does: path, size, is a directory, link target.
    ///
    /// WAL segments and their marks are left out. pg_rewind would copy all of them, and replay needs few.
    static func listing(major: Int) -> String {
        let isSegment = "parent.path in ('pg_wal', 'pg_wal/archive_status') and name ~ '^[0-9A-F]{24}'"
        return walk(major: major, where: "not (\(isSegment))") + """
            select path, size, isdir, pg_tablespace_location(space.oid)
            from file left join pg_tablespace space on path = 'pg_tblspc/' || space.oid where path <> '.'
            """
    }

    /// Fails with the name of a file that the server can't open. Databases and WAL are left out: Postgres
    /// opens those itself.
    static func openingAll(major: Int) -> String {
        walk(major: major, where: "name !~ '^([0-9]+([._].*)?|[0-9A-F]{24})$'")
            + "select count(pg_read_binary_file(path, 0, 0, true)) from file where not isdir and size > 0"
    }

    /// The bytes of the data without WAL, and of the tablespaces with these OIDs.
    static func size(major: Int, tablespaces: [String]) -> String {
        let wanted = "parent.path <> 'pg_tblspc' or name = any('{\(tablespaces.joined(separator: ","))}')"
        return walk(major: major, where: "name <> 'pg_wal' and (\(wanted))")
            + "select coalesce(sum(size), 0) from file where not isdir"
    }
}
