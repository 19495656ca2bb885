internal import Supervision

/// SQL queries about the two settings on which durability depends (docs/internals/durability.md: Synchronous
/// commits). `synchronous_standby_names` decides which standbys' acknowledgements count, and
/// `synchronous_commit` decides whether a commit waits for them at all.
enum SynchronousSettingQueries {
    /// A SQL list of the *safe* levels of `synchronous_commit`, which wait until a standby has flushed the
    /// commit to disk. The list includes the alternative spellings of `on`.
    private static let safeLevels = "('on', 'true', 'yes', '1', 'remote_apply')"

    static func isUnsafe(_ column: String) -> String { "lower(\(column)) not in \(safeLevels)" }

    /// A query that returns true if the settings have drifted from the agent's configuration file. That is
    /// the case if the `synchronous_standby_names` in effect differs from the agent's value, or if on a
    /// primary another file overrides the agent's `synchronous_commit` with a level that does not wait for
    /// standbys.
    ///
    /// The query may run in a long-lived session, because a session reports the settings that it has reloaded
    /// itself, and those are the newest.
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

    /// A query that returns true if the server-wide `synchronous_commit` does not wait for standbys. It also
    /// returns true if a per-role or per-database value hides the server-wide value from the session.
    static let isLevelUnsafe = """
        select \(isUnsafe("setting")) or source not in ('default', 'configuration file')
        from pg_settings where name = 'synchronous_commit'
        """

    /// A query that lists the client statements that are running now. Each statement is identified by its
    /// backend's PID and its start time.
    static let statements = """
        select pid, extract(epoch from query_start) from pg_stat_activity
        where backend_type = 'client backend' and state = 'active' and usename <> current_user
        """

    /// A query that terminates the backend with PID $1 if that backend is still running the statement that
    /// started at time $2. A session that has since begun another statement is left alone.
    static let endStatement = """
        select pg_terminate_backend(pid, 1000) from pg_stat_activity
        where pid = $1::int and state = 'active' and extract(epoch from query_start) = $2::numeric
        """

    /// A query that lists the `synchronous_commit` entries in all configuration files except the agent's,
    /// with the entry of highest precedence first. The columns are the level, the file, whether the level
    /// does not wait for standbys, and whether ALTER SYSTEM set it.
    static let commitLevels = """
        select setting, sourcefile, \(isUnsafe("setting")), sourcefile like '%/postgresql.auto.conf'
        from pg_file_settings
        where lower(name) = 'synchronous_commit' and sourcefile not like '%/\(ManagedSettings.fileName)'
        order by seqno desc
        """

    /// A query that counts the per-role and per-database `synchronous_commit` values that do not wait for
    /// standbys.
    static let weakRoles = """
        select count(*) from pg_db_role_setting,
            lateral (select split_part(entry, '=', 2) as level from unnest(setconfig) entry
                     where entry like 'synchronous_commit=%') own
        where \(isUnsafe("own.level"))
        """

    /// A query that selects the walsenders that may still use an older `synchronous_standby_names`. $1 holds
    /// the PIDs to check, $2 is an LSN that was written after the reload, and $3 holds the standby names in
    /// the new value.
    ///
    /// A streaming walsender is selected until its standby has flushed $2. A walsender that is still catching
    /// up is exempt from that test, because it releases no waiting commit. A walsender whose standby was
    /// removed from the list is selected while its `sync_priority` is above zero, which shows that it uses
    /// the old value.
    static let sendersBehind = """
        select pid, application_name, flush_lsn from pg_stat_replication
        where pid = any($1::int[])
          and ((state in ('streaming', 'stopping')
                and (application_name like '\(Member.synchronousPrefix)%' or sync_priority > 0)
                and (flush_lsn is null or flush_lsn < $2::pg_lsn))
               or (sync_priority > 0 and lower(application_name) <> all($3::text[])))
        """
}

/// The server-wide value of `synchronous_commit` that the agent writes to its configuration file. Sessions,
/// roles and databases can still override the value.
enum CommitLevel {
    case on, remoteApply
    /// The level `on`, during a transition in which statements that started earlier may still commit with a
    /// level that does not wait for standbys. The level is written as `true`, so that an agent that restarts
    /// during the transition can recognize the transition and complete it.
    case rising
    /// The agent sets no level, so the operator's configuration files decide. This case is used with
    /// asynchronous replication, where an acknowledged commit may be lost anyway.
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
    /// The names that appear in `synchronous_standby_names`. Only standbys with these names can acknowledge a
    /// commit.
    package var names: [String] {
        switch self {
        case .none: []
        case .placeholder: [ManagedSettings.placeholderName]
        case .any(_, let names): names
        }
    }
}
