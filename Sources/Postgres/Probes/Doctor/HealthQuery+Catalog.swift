internal import Supervision

/// The queries of `matriarch doctor` that look for user-created objects and settings that would cause
/// surprises in a failover, or that prevent a role from logging in.
///
/// The catalogs are the same on all members, so most of these queries return rows only on the primary. Each
/// query reports only a limited number of objects.
extension HealthQuery {
    private static let onPrimary = "not pg_is_in_recovery()"
    private static let commitsWait = "\(onPrimary) and current_setting('synchronous_standby_names') <> ''"

    // MARK: Commits that do not wait for the standbys

    static let unreplicated = [commits, subscriptions, pglogical, consumers]

    private static let commits = HealthQuery(
        subject: "commits", severity: .note,
        statement: """
            select 'commits of ' || coalesce('role ' || r.rolname, 'all roles')
                       || coalesce(' in database ' || d.datname, '')
                       || ' may be lost in a failover: ' || line,
                   'alter role ' || coalesce(quote_ident(r.rolname), 'all')
                       || coalesce(' in database ' || quote_ident(d.datname), '')
                       || ' reset synchronous_commit'
            from pg_db_role_setting s left join pg_roles r on r.oid = s.setrole
                 left join pg_database d on d.oid = s.setdatabase, unnest(s.setconfig) line
            where line like 'synchronous\\_commit=%'
                  and \(SynchronousSettingQueries.isUnsafe("split_part(line, '=', 2)"))
                  and r.rolname is distinct from current_user
            order by 1 limit 20
            """)

    /// Finds the subscriptions whose commits do not wait for standbys. The agent sets `synchronous_commit =
    /// on` for subscriptions by itself, so this query finds only those that the agent could not change.
    private static let subscriptions = HealthQuery(
        subject: "commits", severity: .warning,
        statement: """
            select 'a failover may lose rows of subscription ' || name || ' in database ' || database,
                   'in that database: alter subscription ' || name || ' set (synchronous_commit = on)'
            from (\(PrimaryMaintenance.weakSubscriptions)) weak (name, database) where \(commitsWait) limit 20
            """)

    private static let pglogical = HealthQuery(
        subject: "commits", severity: .warning,
        statement: """
            select 'a failover may lose rows that pglogical applies: its commits wait for no standby',
                   'matriarch config set pglogical.synchronous_commit=on; matriarch restart --rolling'
            where \(commitsWait) and lower(current_setting('pglogical.synchronous_commit', true)) = 'off'
            """)

    private static let consumers = HealthQuery(
        subject: "commits", severity: .note,
        statement: """
            select 'the consumers of ' || count(*) || ' logical slots, such as ' || min(slot_name::text)
                       || ', get commits before the standbys have them: after a failover they may hold rows '
                       || 'that were never acknowledged and are missing on the new primary',
                   'make sure that the consumers tolerate this; see "Logical replication" in the manual'
            from pg_replication_slots where slot_type = 'logical' and \(commitsWait) having count(*) > 0
            """)

    // MARK: Roles that can't log in

    static let logins = [oldPasswords, closedRoles, foreignRoles, closedDatabases, invalidDatabases]

    /// A subquery for the operator's `pg_hba.conf` rules that admit a client without a SCRAM password. The
    /// agent's own rules are excluded.
    private static let otherMethods = """
        select from pg_hba_file_rules where auth_method not in ('scram-sha-256', 'reject')
               and not coalesce(options && '{map=matriarch,map=members}', false)
        """

    private static let oldPasswords = HealthQuery(
        subject: "logins", severity: .warning,
        statement: """
            select 'role ' || rolname || ' can''t log in: its password is md5, and logins use SCRAM',
                   'in psql: \\password ' || quote_ident(rolname)
            from pg_authid where \(onPrimary) and rolcanlogin and rolpassword like 'md5%'
                 and not exists (\(otherMethods))
            order by rolname limit 20
            """)

    private static let closedRoles = HealthQuery(
        subject: "logins", severity: .note,
        statement: """
            select 'role ' || rolname || ' can''t log in: ' || why,
                   'if this role should have access: ' || format(way, rolname)
            from pg_authid, lateral (values
                (rolpassword is null and not exists (\(otherMethods)), 'it has no password',
                 $$in psql, \\password %I$$),
                (rolvaliduntil < now(), 'its password has expired',
                 $$alter role %I valid until 'YYYY-MM-DD'$$),
                (rolconnlimit = 0 and not rolsuper, 'its connection limit is 0',
                 'alter role %I connection limit -1')
            ) obstacle (applies, why, way)
            where \(onPrimary) and rolcanlogin and applies and rolname <> current_user
            order by rolname limit 20
            """)

    /// Finds the databases that set `role` for all their sessions. A user who may not assume that role gets a
    /// warning at each login, and keeps the login role.
    private static let foreignRoles = HealthQuery(
        subject: "logins", severity: .note,
        statement: """
            select 'sessions in database ' || datname || ' start with the setting ' || line
                       || ', including the sessions of superusers and backup tools',
                   'if applications rely on this setting for the ownership of new objects, first set it '
                       || 'for their roles; then: alter database ' || quote_ident(datname) || ' reset role'
            from pg_db_role_setting join pg_database d on d.oid = setdatabase, unnest(setconfig) line
            where \(onPrimary) and setrole = 0 and line like 'role=%' order by datname limit 20
            """)

    private static let closedDatabases = HealthQuery(
        subject: "logins", severity: .note,
        statement: """
            select 'only superusers can log in to database ' || datname || ': its connection limit is 0',
                   'unless it was closed on purpose: alter database ' || quote_ident(datname)
                       || ' connection limit -1'
            from pg_database where \(onPrimary) and datconnlimit = 0 order by datname limit 20
            """)

    private static let invalidDatabases = HealthQuery(
        subject: "logins", severity: .warning,
        statement: """
            select 'no role can log in to database ' || datname || ': DROP DATABASE was interrupted',
                   'drop database ' || quote_ident(datname)
            from pg_database where \(onPrimary) and datconnlimit = -2 order by datname limit 20
            """)

    // MARK: Queries that run in each database

    static let ofEachDatabase =
        unlogged + [loginTriggers, missingExtensions, invalidIndexes] + collationsInDatabase + [
            weakFunctions, repmgr,
        ]

    /// The queries for unlogged tables and sequences, whose contents are reset by every switchover or
    /// failover.
    static let unlogged = [unloggedTables, unloggedSequences]

    /// Finds the unlogged tables that are not empty. The query tests the file size and does not read the
    /// table, because reading it could run functions of the table's owner with superuser rights.
    private static let unloggedTables = HealthQuery(
        subject: "unlogged", severity: .warning,
        statement: """
            select '\(UnloggedTableWarning.start)' || current_database()
                       || ': ' || \(someNames),
                   'to keep the rows, make each table logged. Choose a quiet time, because the table is '
                       || 'locked and rewritten. Publications FOR ALL TABLES will then include the table. '
                       || 'In that database, run: alter table ' || min(oid::regclass::text) || ' set logged'
            from pg_class
            where case when \(onPrimary) and relpersistence = 'u' and relkind = 'r'
                       then pg_relation_size(oid) > 0 end
            having count(*) > 0
            """)

    private static let unloggedSequences = HealthQuery(
        subject: "unlogged", severity: .warning, needs: .unloggedSequences,
        statement: """
            select 'a switchover or failover resets the unlogged sequences of database '
                       || current_database() || ': ' || \(someNames),
                   'to keep their values, in that database: alter sequence '
                    || min(oid::regclass::text) || ' set logged'
            from pg_class
            where \(onPrimary) and relpersistence = 'u' and relkind = 'S' and not exists (
                select from pg_depend join pg_class owner on owner.oid = refobjid
                where classid = 'pg_class'::regclass and objid = pg_class.oid and owner.relpersistence = 'u')
            having count(*) > 0
            """)

    static let someNames = """
        array_to_string((array_agg(oid::regclass::text order by oid::regclass::text))[1:10], ', ')
            || case when count(*) > 10 then ' and ' || count(*) - 10 || ' more' else '' end
        """

    private static let loginTriggers = HealthQuery(
        subject: "logins", severity: .warning, needs: .loginTriggers,
        statement: """
            select 'the login trigger ' || evtname || ' of database ' || current_database()
                       || ' also runs on standbys: if it writes or fails, logins to the standbys fail',
                   'begin the function ' || evtfoid::regproc
                    || ' with: if pg_is_in_recovery() then return; end if;'
            from pg_event_trigger join pg_proc p on p.oid = evtfoid
            where \(onPrimary) and evtevent = 'login' and evtenabled <> 'D' and prosrc !~* 'pg_is_in_recovery'
            order by evtname limit 20
            """)

    /// Finds the extensions that a database uses but that are not installed on this member. This query also
    /// runs on standbys, because each member has its own installed packages.
    private static let missingExtensions = HealthQuery(
        subject: "extensions", severity: .warning,
        statement: """
            select 'database ' || current_database() || ' uses the extension ' || extname
                       || ', which is not installed on this member: its functions would fail here',
                   'install the package of ' || extname || ' on this member'
            from pg_extension
            where case when extname <> 'plpgsql'
                       then extname not in (select name from pg_available_extensions()) end
            order by extname limit 20
            """)

    private static let repmgr = HealthQuery(
        subject: "extensions", severity: .note,
        statement: """
            select 'database ' || current_database()
                       || ' has the extension repmgr, which Matriarch does not use',
                   'when all standbys are members, in that database: drop extension repmgr'
                       || case when current_database() = 'repmgr' then '. If the database holds nothing '
                           || 'else, you can then drop it and the role of repmgr' else '' end
            from pg_extension where extname = 'repmgr' and \(onPrimary)
            """)

    private static let weakFunctions = HealthQuery(
        subject: "commits", severity: .note,
        statement: """
            select 'function ' || oid::regprocedure || ' of database ' || current_database()
                       || ' sets synchronous_commit: what it commits may be lost in a failover',
                   'remove the synchronous_commit setting from the function'
            from pg_proc
            where \(commitsWait) and oid >= 16384
                  and prosrc ~* 'synchronous_commit\\W+(to\\W+)?(off|local|remote_write|false)'
            order by 1 limit 20
            """)
}
