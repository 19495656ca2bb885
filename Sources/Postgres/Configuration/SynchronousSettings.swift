internal import Supervision

/// The two settings that durability rests on: whose acknowledgement counts, and whether a commit waits for it
/// at all (docs/internals/durability.md: Synchronous commits).
enum SynchronousSettings {
    /// Levels of `synchronous_commit` that wait until a standby has it on disk, as files may spell them.
    private static let safeLevels = "('on', 'true', 'yes', '1', 'remote_apply')"

    static func isUnsafe(_ column: String) -> String { "lower(\(column)) not in \(safeLevels)" }

    /// Whether what is in force differs from what our file says, or commits of a primary do not wait though
    /// our file has a level for them.
    ///
    /// A session that was there before says what it has loaded itself, which is the newest.
    static let hasDrifted = """
        with files as (select lower(name) as name, setting, sourcefile, seqno from pg_file_settings)
        select current_setting('synchronous_standby_names') is distinct from own.rule
               or (own.has_level and not pg_is_in_recovery() and \(isUnsafe("level.value")))
        from (select max(setting) filter (where name = 'synchronous_standby_names') as rule,
                     bool_or(name = 'synchronous_commit') as has_level
              from files where sourcefile like '%/\(ManagedSettings.fileName)') own
             left join lateral
                 (select setting as value from files where name = 'synchronous_commit'
                  order by seqno desc limit 1) level on true
        """

    /// Whether the server's level is below what is safe, or a role's or database's own hides it.
    static let isLevelUnsafe = """
        select \(isUnsafe("setting")) or source not in ('default', 'configuration file')
        from pg_settings where name = 'synchronous_commit'
        """

    /// Statements of clients that run now, each told from all others by its beginning.
    static let statements = """
        select pid, extract(epoch from query_start) from pg_stat_activity
        where backend_type = 'client backend' and state = 'active' and usename <> current_user
        """

    /// Ends the session of one of those statements. A session that has begun another statement stays.
    static let endStatement = """
        select pg_terminate_backend(pid, 1000) from pg_stat_activity
        where pid = $1::int and state = 'active' and extract(epoch from query_start) = $2::numeric
        """

    /// What the files but ours say of `synchronous_commit`, the winner first: the level, where, whether it is
    /// below what is safe, and whether it was set by ALTER SYSTEM.
    static let commitLevels = """
        select setting, sourcefile, \(isUnsafe("setting")), sourcefile like '%/postgresql.auto.conf'
        from pg_file_settings
        where lower(name) = 'synchronous_commit' and sourcefile not like '%/\(ManagedSettings.fileName)'
        order by seqno desc
        """

    /// How many roles and databases have a level of their own that is below what is safe.
    static let weakRoles = """
        select count(*) from pg_db_role_setting,
            lateral (select split_part(entry, '=', 2) as level from unnest(setconfig) entry
                     where entry like 'synchronous_commit=%') own
        where \(isUnsafe("own.level"))
        """

    /// Selects the walsenders that may still use an older `synchronous_standby_names`: $1 is their PIDs, $2
    /// an LSN written since the reload, $3 the names in the new value. A walsender that is not caught up
    /// releases no commit. Where its name was removed, its priority shows which value it uses.
    static let sendersBehind = """
        select pid, application_name, flush_lsn from pg_stat_replication
        where pid = any($1::int[])
          and ((state in ('streaming', 'stopping')
                and (application_name like '\(Member.synchronousPrefix)%' or sync_priority > 0)
                and (flush_lsn is null or flush_lsn < $2::pg_lsn))
               or (sync_priority > 0 and lower(application_name) <> all($3::text[])))
        """
}

/// The server's own `synchronous_commit`, which sessions, roles and databases may set otherwise.
enum CommitLevel {
    case on, remoteApply
    /// `on`, while statements from before may still go by a level that was not safe. The other spelling tells
    /// an agent that is started meanwhile.
    case rising
    /// The files decide. This is used where an acknowledged commit may be lost.
    case asFilesSay

    var rawValue: String? {
        switch self {
        case .on: "on"
        case .remoteApply: "remote_apply"
        case .rising: "true"
        case .asFilesSay: nil
        }
    }
}

extension ManagedConfiguration.SynchronousStandbys {
    /// The standbys whose acknowledgement counts.
    package var names: [String] {
        switch self {
        case .none: []
        case .placeholder: [ManagedSettings.placeholderName]
        case .any(_, let names): names
        }
    }
}
