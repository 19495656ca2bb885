internal import Platform

/// Queries the system catalogs of one database to find out which indexes rely on which collations
/// (docs/internals/differences.md).
///
/// An index relies on one or more *aspects* of a collation: its sort order, its case conversion, or the way
/// it splits text into words or trigrams (`CollationUse.Aspect`).
struct CollationCatalog {
    /// An index, or a partitioned table, that relies on a collation.
    struct Relation: Hashable {
        /// The relation's quoted, schema-qualified name.
        let name: String
        /// Whether the relation is the index of an exclusion constraint. Postgres can't rebuild such an index
        /// concurrently.
        let isExclusion: Bool
        /// The identifier (`CollationUse.key`) of the collation and the aspect that the relation relies on.
        let key: String
    }

    private let session: Connection
    /// The timeout for each SQL statement.
    private let timeout: Duration

    /// Prepares to read the catalogs of the database that `session` is connected to. The session's client
    /// encoding is set to UTF-8 where possible, so that relation names can be shown.
    init(_ session: Connection, timeout: Duration) throws(PostgresError) {
        (self.session, self.timeout) = (session, timeout)
        try session.readNamesAsUTF8(until: .after(timeout))
    }

    /// The common table expressions that define `dependency`, which has one row for each index, aspect and
    /// collation that the index relies on. A partition key is treated like an index. In the SQL, 100 is the
    /// OID of the database's default collation, and 16384 is the first OID of user-created objects.
    ///
    /// PostgreSQL records only the collations of an index's columns. The query reads the collations of index
    /// expressions and predicates from their stored node trees, in which each node begins with a brace. It
    /// finds the collations inside an array, range or composite type by following the column's type
    /// recursively.
    private static let dependencies = #"""
        user_index as (
            select indexrelid as index, indcollation as colls, indclass as classes,
                   concat(indexprs, indpred) as tree, indrelid as owner, indkey as columns
            from pg_index join pg_class c on c.oid = indexrelid
            where indexrelid >= 16384 and indisvalid and relpersistence <> 't'
                  and relnamespace <> 'pg_toast'::regnamespace
            union all
            select partrelid, case when partstrat = 'r' then partcollation end, partclass,
                   concat(partexprs), partrelid, partattrs
            from pg_partitioned_table
        ), index_column as (
            select index, coll, opcname, opcintype, amname,
                   case when col = 0 then index else owner end as relation,
                   case when col = 0 then position else col end as attnum
            from user_index
                 cross join unnest(colls::oid[], classes::oid[], columns::int2[])
                     with ordinality k (coll, class, col, position)
                 join pg_opclass o on o.oid = class join pg_am am on am.oid = opcmethod
        ), index_part (index, amname, type, coll) as (
            select index, amname, atttypid, 0::oid
            from index_column i join pg_attribute a on a.attrelid = relation and a.attnum = i.attnum
            where opcintype::regtype::text in ('anyarray', 'anyrange', 'anymultirange', 'record')
            union
            select index, amname, part.type, part.coll
            from index_part join pg_type t on t.oid = type cross join lateral (
                select greatest(typbasetype, typelem), 0::oid where greatest(typbasetype, typelem) <> 0
                union all select atttypid, attcollation from pg_attribute
                          where attrelid = typrelid and attnum > 0
                union all select rngsubtype, rngcollation from pg_range
                          where t.oid in (rngtypid, rngmultitypid)
            ) part (type, coll)
        ), index_call as (
            select index, substring(node from ':inputcollid (\d+)')::oid as coll, prosrc,
                   p.oid is null or p.oid >= 16384 as is_unknown
            from user_index cross join unnest(string_to_array(tree, '{')) node
                 left join pg_proc p on p.oid = substring(node from 'funcid (\d+)')::oid
            where node like '%:inputcollid %'
        ), dependency (index, aspect, coll) as (
            select index, 'order', coll from index_column join pg_collation c on c.oid = coll
            where not collisdeterministic or amname <> 'hash' and opcname !~ '_(pattern|trgm)_ops$'
            union select index, 'order', 100 from index_column
            where opcintype = 'jsonb'::regtype and amname = 'btree'
            union select index, 'order', case when type = 'jsonb'::regtype then 100 else coll end
            from index_part where amname <> 'hash'
            union select index, 'order', coll from index_call join pg_collation c on c.oid = coll
            where is_unknown or not collisdeterministic
                  or prosrc ~ '^(text_|bpchar|array_)(lt|le|gt|ge)$|cmp$|_larger$|_smaller$'
            union select index, 'case', coll from index_call
            where is_unknown or prosrc ~ '^(lower|upper|initcap|casefold|unicode_.*)$|regex|icn?like'
            union select index, 'case', 100 from index_column where opcname ~ 'citext'
            union select index, 'case', 100 from index_part join pg_type t on t.oid = type
            where typname = 'citext'
            union select index, 'words', 100 from index_call where prosrc ~ 'to_ts(vector|query)'
            union select index, 'words', 100 from index_column where opcname ~ 'ltree' and amname = 'gist'
            union select index, 'trigrams', 100 from index_column where opcname ~ '_trgm_ops$'
        )
        """#

    /// A subquery that returns the provider, locale and versions of the collation `used.coll`.
    ///
    /// The columns of `pg_database` and `pg_collation` differ between major versions, so the rows are read as
    /// JSON. PostgreSQL 14 reports no version for a database's default collation. The subquery then takes the
    /// version of any other libc collation, because they all have the same version.
    private var collations: String {
        let databaseVersion =
            session.version.has(.databaseCollationVersions)
            ? "pg_database_collation_actual_version(d.oid)"
            : """
            case when datcollate !~* '^(c|posix)([.]|$)' then (
                select pg_collation_actual_version(oid) from pg_collation
                where collprovider = 'c' and collcollate !~* '^(c|posix)([.]|$)' limit 1) end
            """
        return """
            select coalesce(f ->> 'datlocprovider', 'c') as provider,
                   coalesce(f ->> 'datlocale', f ->> 'daticulocale', datcollate) as locale,
                   datctype::text as ctype, f ->> 'daticurules' as rules,
                   f ->> 'datcollversion' as recorded,
                   \(databaseVersion) as actual
            from pg_database d, to_jsonb(d) f where used.coll = 100 and datname = current_database()
            union all
            select collprovider::text, coalesce(f ->> 'colllocale', f ->> 'colliculocale', collcollate),
                   collctype, f ->> 'collicurules', collversion, pg_collation_actual_version(c.oid)
            from pg_collation c, to_jsonb(c) f where c.oid = used.coll and used.coll <> 100
            """
    }

    /// The query that lists the collations and aspects that this database uses.
    ///
    /// The sort order of the default collation is listed even if no index relies on it, so that its behaviour
    /// is recorded before the first index is built. The locales `C` and `POSIX` are left out, because they
    /// behave the same on every machine.
    private var usesQuestion: String {
        """
        with recursive \(Self.dependencies), used as (
            select aspect, coll, bool_or(is_needed) as is_needed from (
                select aspect, coll, true as is_needed
                from dependency join pg_class on oid = index and relkind in ('i', 'p') where coll <> 0
                union all select 'order', 100, false) found
            group by aspect, coll)
        select aspect, coll, is_needed,
               concat_ws(' ', aspect, provider, name,
                         case when aspect in ('words', 'trigrams') then ctype end,
                         rules, getdatabaseencoding(), case when coll = 100 then 'default' end),
               name || case provider when 'i' then ' (ICU)' when 'b' then ' (built in)' else '' end,
               case when aspect = 'order' then actual end,
               case when aspect = 'order' and recorded <> actual then recorded end,
               case when aspect <> 'trigrams' then coll::regcollation::text else (
                   select format('%s.%I', pronamespace::regnamespace, proname) from pg_proc
                   where prolang = 13 and prosrc = 'show_trgm' limit 1) end
        from used cross join lateral (\(collations)) found,
             lateral (select case when provider = 'c' and aspect <> 'order' then ctype
                                  else locale end) n (name)
        where (provider <> 'c' or name not in ('C', 'POSIX'))
              and (is_needed or name !~* '^c([.]|$)')
        order by aspect, coll
        """
    }

    /// Returns each aspect of each collation that this database uses, with its behaviour on this machine.
    ///
    /// - Parameter digests: A cache of the hashes that describe the behaviour, by `CollationUse.key`.
    ///   Computing a hash takes up to some tenths of a second, so each hash is computed only once.
    func uses(digests: inout [String: String]) throws(PostgresError) -> [CollationUse] {
        var uses: [CollationUse] = []
        for row in try rows(usesQuestion) {
            guard let aspect = row[0].flatMap(CollationUse.Aspect.init), let oid = row[1], let key = row[3],
                let name = row[7]
            else { continue }
            let digest =
                if let known = digests[key] { known } else {
                    try rows(aspect.digestQuestion(of: name)).first?[0] ?? ""
                }
            digests[key] = digest
            uses.append(
                CollationUse(
                    aspect: aspect, key: key, oid: oid, locale: row[4] ?? "",
                    behaviour: .init(version: row[5], digest: digest), outdatedVersion: row[6],
                    isNeeded: row[2] == "t"))
        }
        return uses
    }

    /// Returns the server's next OID and next transaction ID. This works only on a primary, because it
    /// consumes one OID.
    static func now(by session: Connection, until deadline: Deadline) throws(PostgresError)
        -> CollationRecord.OIDAndXID
    {
        let row = try session.query(
            "select pg_nextoid('pg_class', 'oid', 'pg_class_oid_index'), "
                + "pg_snapshot_xmax(pg_current_snapshot())::xid", until: deadline
        ).first
        guard let oid = row?[0].flatMap({ UInt32($0) }), let xid = row?[1].flatMap({ UInt32($0) }) else {
            throw .refused("asking for the next OID", "Postgres returned no valid OID and transaction ID")
        }
        return CollationRecord.OIDAndXID(oid: oid, xid: xid)
    }

    func now() throws(PostgresError) -> CollationRecord.OIDAndXID {
        try Self.now(by: session, until: .after(timeout))
    }

    /// Returns the indexes and partitioned tables that rely on one of the collation aspects in `uses`.
    func relations(relyingOn uses: [CollationUse]) throws(PostgresError) -> [Relation] {
        try relations(
            uses.map { ($0, CollationRecord.OIDAndXID(oid: 0, xid: 0)) },
            where: "relkind in ('i', "
                + "'p')")
    }

    /// Returns the indexes that were built before the last change of their collation, according to `record`.
    ///
    /// An index counts as rebuilt if its `relfilenode` was allocated after the change. The OID counter wraps
    /// around, so that test alone could mistake an old index for a new one. The transaction that wrote the
    /// index's row in `pg_class` must therefore be later than the change too.
    func staleIndexes(of uses: [CollationUse], by record: CollationRecord) throws(PostgresError) -> [Relation]
    {
        let changes = uses.compactMap { use in record.entries[use.key]?.changedAt.map { (use, $0) } }
        if changes.isEmpty { return [] }
        let condition = """
            relkind = 'i' and (age(c.xmin) > age(first_xid) or
                (relfilenode::int8 - first_oid) & 4294967295 > (\(try now().oid) - first_oid) & 4294967295)
            """
        return try relations(changes, where: condition)
    }

    private func relations(_ changes: [(CollationUse, CollationRecord.OIDAndXID)], where condition: String)
        throws(PostgresError) -> [Relation]
    {
        if changes.isEmpty { return [] }
        let values = changes.enumerated().map { number, change in
            "(\(number), '\(change.0.aspect.rawValue)', \(change.0.oid)::oid, \(change.1.oid)::int8, "
                + "'\(change.1.xid)'::xid)"
        }
        let question = """
            with recursive \(Self.dependencies)
            select c.oid::regclass::text collate "C", indisexclusion, number
            from dependency join (values \(values.joined(separator: ", ")))
                     change (number, aspect, coll, first_oid, first_xid) using (aspect, coll)
                 join pg_class c on c.oid = index left join pg_index on indexrelid = index
            where \(condition) order by 1
            """
        return try rows(question).map { row in
            let use = changes[row[2].flatMap { Int($0) } ?? 0].0
            return Relation(name: row[0] ?? "", isExclusion: row[1] == "t", key: use.key)
        }
    }

    /// Returns the OIDs of the indexes that rely on a collation's conversion between upper and lower case.
    func indexesThatRelyOnCase() throws(PostgresError) -> [String] {
        let question = """
            with recursive \(Self.dependencies)
            select index from dependency join pg_index on indexrelid = index
            where aspect = 'case' and coll <> 0
            """
        return try rows(question).compactMap { $0[0] }
    }

    private func rows(_ question: String) throws(PostgresError) -> [[String?]] {
        try session.query(question, until: .after(timeout)).cells
    }
}
