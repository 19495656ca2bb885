/// The catalog queries that fetch a database's stored code (functions, views, policies and so on) for
/// `StoredCodeAnalysis`. Any role may run them, and they lock only system catalogs. The queries compare OIDs
/// with 16384, because objects with lower OIDs are built into Postgres.
enum CodeQueries {
    static let version = """
        select 'version', concat(count(*), ' ', sum(xmin::text::bigint)), null from pg_proc
        where oid >= 16384 and not pg_is_other_temp_schema(pronamespace)
        """

    static func askForSources(in dialogue: inout InternalQuery) {
        let functions = "{\(SQLCodeAnalyzer.functionNames.joined(separator: ","))}"
        let parameters = [name, computedName, functions]
        dialogue.run([UInt8](sources), parameters.map { [UInt8]($0) })
    }

    static func askForUses(in dialogue: inout InternalQuery) { dialogue.run(uses) }

    /// The query for the stored code. From a stored expression tree it returns only the calls of the
    /// functions in `SQLCodeAnalyzer.functionNames`, each with the calls nested in its arguments, for
    /// `NodeTree` to parse.
    ///
    /// Code in a language such as PL/Python is not analysed, so it is assumed to leave hidden state in the
    /// session. A function in the language `internal` is an alias for a built-in function.
    private static let sources = """
        with wanted as materialized (
            select '[{]FUNCEXPR :funcid (?:' || string_agg(oid::text, '|') || ') ' as pattern
            from pg_proc where proname = any ($3::name[])
        ), expression (relation, text) as (
            select polrelid, concat(polqual, polwithcheck) from pg_policy
            union all select ev_class, concat(ev_action, ev_qual) from pg_rewrite where oid >= 16384
            union all select adrelid, adbin::text from pg_attrdef
            union all select conrelid, conbin::text from pg_constraint where conbin is not null
            union all select tgrelid, tgqual::text from pg_trigger where tgqual is not null
        ), tree (kind, owner, text) as (
            select 'relation call', relname, text from expression join pg_class on oid = relation
            union all select 'function call', proname, concat(prosqlbody, proargdefaults) from pg_proc
            where oid >= 16384
            union all select 'function call', typname, typdefaultbin::text from pg_type
            union all select 'function call', typname, conbin::text
            from pg_constraint join pg_type t on t.oid = contypid
        ), marked as materialized (
            select kind, owner, regexp_replace(text, pattern, chr(1) || '\\&', 'g') as text
            from tree, wanted where text ~ pattern
        ), source (kind, owner, text) as materialized (
            select distinct case when lanname in ('sql', 'plpgsql') then 'function'
                    when lanname = 'internal' then 'internal' else 'foreign' end,
                proname, prosrc
            from pg_proc p join pg_language l on l.oid = prolang where p.oid >= 16384 and lanname <> 'c')
        select kind, owner::text, text from source where kind = 'function'
        union all select distinct kind, owner::text,
            (select proname::text from pg_proc where oid = split_part(call, ' ', 3)::oid) || ' ' || call
        from marked, lateral (
            select left(string_agg(part, '') over (order by n rows between 0 preceding and 3 following), 4000)
            from string_to_table(text, chr(1)) with ordinality parts (part, n) where n > 1) calls (call)
        union all select distinct 'name', rtrim(translate(found[1], '"', ''), '$'), null
        from source, regexp_matches(text, $1, 'gi') found
        union all select distinct 'name', split_part(given, '=', 1), null
        from pg_db_role_setting, unnest(setconfig) given
        where setdatabase in (0, (select oid from pg_database where datname = current_database()))
            and given not like 'matriarch.%'
        union all select 'setter', owner, null from source where kind = 'internal' and text ~ 'set_config'
        union all select 'stateful', owner, null from source
        where kind = 'foreign' or kind = 'internal' and text::name = any ($3::name[])
        union all select 'policy', null, null where exists (select from pg_policy)
        union all select 'computed', null, null
        where exists (select from pg_policy) and exists (select from source where text ~* $2)
        """
    private static let name =
        #"(?:current_setting|set_config|\mshow|\mset(?:\s+session)?)[\s('"$]+(?:e')?([\w"$]+\.[\w."$]+)"#
    private static let computedName = #"current_setting"?\s*\((?!\s*'+[^']+'+\s*(?:::\s*text\s*)?[,)])"#

    /// The query for the pairs of objects in which the first may run the code of the second. A table's
    /// triggers, policies, defaults and other parts count as the table itself. Disabled login triggers are
    /// included, because they may have been enabled when a session began.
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
            from pg_event_trigger where evtenabled <> 'D' or evtevent = 'login')
        select one.kind, one.name, other.name
        from pg_depend join object one on (one.class, one.id) = (classid, objid)
            join object other on (other.class, other.id) = (refclassid, refobjid)
        where one.name <> other.name
        union select 'relation', one.relname, other.relname
        from link join pg_class one on one.oid = parent join pg_class other on other.oid = child
        union select 'function', word, proname from unnamed join pg_proc on oid = id
        """
}
