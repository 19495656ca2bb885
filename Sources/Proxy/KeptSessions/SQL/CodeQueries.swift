/// The queries that read a `DatabaseCode`. Any role may run them. Objects below 16384 are Postgres' own.
enum CodeQueries {
    static let version = """
        select 'version', concat(count(*), ' ', sum(xmin::text::bigint)), null from pg_proc
        where oid >= 16384 and not pg_is_other_temp_schema(pronamespace)
        """

    static func askForSources(in dialogue: inout Dialogue) {
        dialogue.run([UInt8](sources), [name, computedName, foreignSetter, foreignState].map { [UInt8]($0) })
    }

    static func askForUses(in dialogue: inout Dialogue) { dialogue.run(uses) }

    /// Printing an expression locks its table, so only those are printed that call `current_setting`,
    /// `set_config`, `setseed` or `query_to_xml`.
    private static let calls = "':funcid (2077|3294|2078|1599|2924) '"

    /// Code in a foreign language has SQL in its strings. Only its words are taken, and patterns judge it.
    private static let sources = """
        with expression (relation, text) as (
            select polrelid, pg_get_expr(tree, polrelid)
            from pg_policy, lateral (values (polqual), (polwithcheck)) both_trees (tree)
            where tree::text ~ \(calls)
            union all select ev_class, pg_get_ruledef(oid) from pg_rewrite
            where oid >= 16384 and concat(ev_action, ev_qual) ~ \(calls)
            union all select adrelid, pg_get_expr(adbin, adrelid) from pg_attrdef where adbin::text ~ \(calls)
            union all select conrelid, pg_get_expr(conbin, conrelid) from pg_constraint
            where conbin::text ~ \(calls)
            union all select tgrelid, pg_get_triggerdef(oid) from pg_trigger where tgqual::text ~ \(calls)
        ), source (kind, owner, text) as materialized (
            select case when lanname in ('sql', 'plpgsql') then 'function' else 'foreign' end, proname,
                case when prosqlbody is null then prosrc else pg_get_function_sqlbody(p.oid) end
            from pg_proc p join pg_language l on l.oid = prolang where p.oid >= 16384 and lanname <> 'c'
            union select 'function', proname, pg_get_expr(proargdefaults, 0) from pg_proc
            where oid >= 16384 and proargdefaults::text ~ \(calls)
            union select 'relation', relname, text from expression join pg_class on oid = relation
            union select 'function', typname, typdefault from pg_type where typdefaultbin::text ~ \(calls)
            union select 'function', typname, pg_get_expr(conbin, 0)
            from pg_constraint join pg_type t on t.oid = contypid where conbin::text ~ \(calls))
        select kind, owner::text,
            case when kind = 'foreign' then ',' || regexp_replace(text, '[^[:alnum:]_]+', ',', 'g')
                else text end
        from source
        union all select distinct 'name', rtrim(translate(found[1], '"', ''), '$'), null
        from source, regexp_matches(text, $1, 'gi') found
        union all select distinct 'name', split_part(given, '=', 1), null
        from pg_db_role_setting, unnest(setconfig) given
        where setdatabase in (0, (select oid from pg_database where datname = current_database()))
            and given not like 'matriarch.%'
        union all select 'setter', owner, null from source where kind = 'foreign' and text ~* $3
        union all select 'stateful', owner, null from source where kind = 'foreign' and text ~ $4
        union all select 'computed', null, null
        where exists (select from pg_policy) and exists (select from source where text ~* $2)
        """
    private static let name =
        #"(?:current_setting|set_config|\mshow|\mset(?:\s+session)?)[\s('"$]+(?:e')?([\w"$]+\.[\w."$]+)"#
    private static let computedName = #"current_setting"?\s*\((?!\s*'+[^']+'+\s*(?:::\s*text\s*)?[,)])"#
    private static let foreignSetter =
        #"set_config|['"`]\s*set\s+(?!local\s)|(\.execute|spi_exec_query)\s*\(\s*[^'"`\s]"#
    /// The variables that PL/Python and PL/Perl share among the functions of a session.
    private static let foreignState = #"\m(GD|_SHARED)\M"#

    /// Which object may run the code of which other. The parts of a table count as that table.
    private static let uses = """
        with part (class, id, relation) as (
            select tableoid, oid, oid from pg_class where oid >= 16384 and relkind not in ('i', 't', 'S')
            union all select 'pg_class'::regclass, indexrelid, indrelid from pg_index
            where indexprs is not null
            union all select tableoid, oid, ev_class from pg_rewrite where oid >= 16384
            union all select tableoid, oid, tgrelid from pg_trigger where not tgisinternal
            union all select tableoid, oid, polrelid from pg_policy
            union all select tableoid, oid, adrelid from pg_attrdef
            union all select tableoid, oid, conrelid from pg_constraint where contype = 'c'
        ), object (class, id, kind, name) as materialized (
            select class, id, 'relation', relname::text from part join pg_class on oid = relation
            union all select tableoid, oid, 'function', proname from pg_proc where oid >= 16384
            union all select tableoid, oid, 'function', typname from pg_type where oid >= 16384
            union all select c.tableoid, c.oid, 'function', typname
            from pg_constraint c join pg_type t on t.oid = contypid
        ), link (parent, child) as (
            select inhparent, inhrelid from pg_inherits
            union all select confrelid, conrelid from pg_constraint
            where contype = 'f' and (confupdtype not in ('a', 'r') or confdeltype not in ('a', 'r'))
        ), unnamed (word, id) as (
            select '*', castfunc from pg_cast where oid >= 16384
            union all select '*', oprcode::oid from pg_operator where oid >= 16384
            union all select unnest(case when evtevent = 'login' then '{*}'::text[]
                else '{create,alter,drop,grant,revoke,comment,refresh,import,reindex,security}' end), evtfoid
            from pg_event_trigger where evtenabled <> 'D')
        select one.kind, one.name, other.name
        from pg_depend join object one on (one.class, one.id) = (classid, objid)
            join object other on (other.class, other.id) = (refclassid, refobjid)
        where one.name <> other.name
        union select 'relation', one.relname, other.relname
        from link join pg_class one on one.oid = parent join pg_class other on other.oid = child
        union select 'function', word, proname from unnamed join pg_proc on oid = id
        """
}
