internal import Platform

/// Manages the schema `matriarch` and its function `wait_for_lsn` in the database to which `session` is
/// connected (docs/decisions/0021-functions-outside-dumps.md).
///
/// A new database inherits both objects from `template1`, so restoring a dump that contains them into a new
/// database would fail. The objects are therefore *hidden* from dumps: they are made members of the extension
/// `plpgsql`, and pg_dump omits the members of extensions.
struct ApplicationFunctions {
    let session: Connection
    let deadline: Deadline

    /// The state of the schema `matriarch` in one database.
    enum State: String {
        /// The database has neither the schema nor any user relation, so a dump that contains the schema may
        /// still be restored into it.
        case empty
        /// The database has user relations, but lacks the schema.
        case missing
        /// The schema contains only the agent's function, and pg_dump includes both objects.
        case visible
        /// The schema contains only the agent's function, and pg_dump omits both objects.
        case hidden
        /// The schema is hidden from dumps, but a user has changed the function or added an object to the
        /// schema. A dump therefore lacks a schema that the user's object needs.
        case wronglyHidden
        /// The schema is managed by a user, or the database lacks PL/pgSQL. The agent changes nothing in
        /// either case.
        case foreign
    }

    private static let signature = "matriarch.wait_for_lsn(pg_lsn, interval)"

    /// The body of `wait_for_lsn`. The agent recognizes its own function by this exact text, so the text must
    /// be the same in all releases.
    private static let body = """

        begin
            for look in 0 .. ceil(extract(epoch from patience) * 200)::bigint loop
                if not pg_is_in_recovery() or pg_last_wal_replay_lsn() >= target then return true; end if;
                perform pg_sleep(0.005);
            end loop;
            return false;
        end

        """

    /// The SQL that defines `wait_for_lsn`, which lets a client read its own writes on a standby. The client
    /// reads `pg_current_wal_insert_lsn()` on the primary after its commit, and passes that LSN to the
    /// function.
    private static let definition = """
        create or replace function matriarch.wait_for_lsn(target pg_lsn, patience interval default '5 s')
        returns boolean language plpgsql as $$\(body)$$;
        """

    /// The SQL that creates the schema and the function as ordinary objects, which pg_dump includes.
    static let creation = """
        create schema if not exists matriarch;
        grant usage on schema matriarch to public;
        \(definition)
        comment on function \(signature) is
        'Waits until this server has replayed WAL up to the target LSN. Returns false on timeout.';
        """

    /// The query that returns the raw value of the database's `State`. It recognizes users' objects by their
    /// OIDs, which begin at 16384.
    private static let stateQuery = """
        select case
            when not exists (select from pg_extension where extname = 'plpgsql') then 'foreign'
            when n.oid is null then
                case when exists (select from pg_class where oid >= 16384) then 'missing' else 'empty' end
            when p.oid is not null and not exists (
                select from pg_depend where refclassid = 'pg_namespace'::regclass and refobjid = n.oid
                and deptype = 'n' and (classid, objid) <> ('pg_proc'::regclass, p.oid))
            then case e.extname when 'plpgsql' then 'hidden' when '' then 'visible' else 'foreign' end
            when e.extname = 'plpgsql' then 'wronglyHidden'
            else 'foreign' end
        from (values (1)) one
        left join pg_namespace n on n.nspname = 'matriarch'
        left join pg_proc p on p.oid = to_regprocedure('\(signature)') and p.prosrc = $$\(body)$$
            and not p.prosecdef and p.proconfig is null
        cross join lateral (
            select coalesce(min(extname::text), '') as extname
            from pg_depend join pg_extension x on x.oid = refobjid
            where classid = 'pg_namespace'::regclass and objid = n.oid and deptype = 'e') e
        """

    /// The SQL that hides the schema and the function from dumps, by adding both to the extension `plpgsql`.
    /// It adds both or neither. If only the function were a member, `drop schema matriarch cascade` would
    /// drop `plpgsql`, and with it every function in that language.
    ///
    /// `alter extension` records an object's current privileges in `pg_init_privs`, and dumps omit those
    /// privileges. So the users' own grants are removed during that statement and restored afterwards, which
    /// keeps them in dumps. The `pg_init_privs` row then names no role other than the bootstrap superuser,
    /// who can't be dropped. The row is marked as made by initdb, because pg_upgrade would otherwise repeat
    /// the grant in the new cluster, where the schema does not exist.
    private static let hiding = """
        do $hide$
        declare
            schema_id oid := to_regnamespace('matriarch');
            function_id oid := to_regprocedure('\(signature)');
            schema_acl aclitem[];
            function_acl aclitem[];
        begin
            if (\(stateQuery)) <> 'visible' then return; end if;
            -- A restore without owners or privileges leaves the schema to one role.
            if exists (select from pg_namespace n join pg_roles r on r.oid = nspowner
                       where n.oid = schema_id and (nspacl is null or not rolsuper)) then
                grant usage on schema matriarch to public;
            end if;
            execute format('alter schema matriarch owner to %I', pg_get_userbyid(10));
            execute format('alter function \(signature) owner to %I', pg_get_userbyid(10));
            -- The former owner may have changed the function since the check.
            \(definition)
            schema_acl := (select nspacl from pg_namespace where oid = schema_id);
            function_acl := (select proacl from pg_proc where oid = function_id);
            update pg_namespace set nspacl = acldefault('n', 10) || makeaclitem(0, 10, 'USAGE', false)
            where oid = schema_id;
            update pg_proc set proacl = null where oid = function_id;
            alter extension plpgsql add schema matriarch;
            alter extension plpgsql add function \(signature);
            update pg_namespace set nspacl = schema_acl where oid = schema_id;
            update pg_proc set proacl = function_acl where oid = function_id;
            update pg_init_privs set privtype = 'i'
            where classoid = 'pg_namespace'::regclass and objoid = schema_id;
        end
        $hide$;
        """

    /// The SQL that removes the schema and the function from the extension `plpgsql`, so that pg_dump
    /// includes them again.
    private static let exposure = """
        do $$
        declare
            member text;
        begin
            for member in
                select o.type || ' ' || o.identity
                from pg_depend d join pg_extension x on x.oid = refobjid,
                     pg_identify_object(classid, objid, 0) o
                where deptype = 'e' and extname = 'plpgsql' and objid >= 16384
                and (classid = 'pg_namespace'::regclass and o.name = 'matriarch'
                     or classid = 'pg_proc'::regclass and objid in (
                         select oid from pg_proc
                         where pronamespace = to_regnamespace('matriarch') or proname = 'wait_for_lsn'))
            loop
                execute 'alter extension plpgsql drop ' || member;
            end loop;
        end
        $$
        """

    func state() throws(PostgresError) -> State {
        let name = try session.query(Self.stateQuery, until: deadline).value ?? ""
        guard let state = State(rawValue: name) else {
            let result = name.isEmpty ? "no result" : "the unexpected result '\(name)'"
            throw PostgresError.refused(
                "examining the schema matriarch", "the agent's catalog query returned \(result)")
        }
        return state
    }

    /// Creates the schema and the function, and hides them from dumps. All statements are sent in one query
    /// and so run in one transaction. No concurrent dump can therefore see the objects before they are
    /// hidden.
    func create() throws(PostgresError) {
        _ = try session.command(Self.creation + Self.hiding, until: deadline)
    }

    func hide() throws(PostgresError) { _ = try session.command(Self.hiding, until: deadline) }

    func expose() throws(PostgresError) {
        guard [.hidden, .wronglyHidden].contains(try state()) else { return }
        _ = try session.command(Self.exposure, until: deadline)
    }

    /// Creates the schema and the function in `template1` and in the session's database, unless the session's
    /// database already has the function. This happens once in a cluster's life, before the first client can
    /// create a database.
    func createIfFirst(on instance: PostgresInstance) throws(PostgresError) {
        let known = "select to_regprocedure('\(Self.signature)') is not null"
        if try session.query(known, until: deadline).value == "t" { return }
        try Self(
            session: Connection.open(instance.localParameters, inOneOf: ["template1"], until: deadline),
            deadline: deadline
        ).create()
        // The session's database comes last, because the check above takes its function as proof that
        // `template1` has the function too.
        try create()
    }
}
