internal import Platform

/// Finds out which indexes of one database rely on which collations (docs/internals/differences.md).
struct CollationCatalog {
    /// The indexes of one database that were built before their collations changed.
    struct StaleIndexes: Equatable {
        var names: String
        /// The statements that rebuild them.
        var statements: String
        /// One of the statements locks its table.
        var isBlocking: Bool
        /// The `CollationUse.key` of each collation that has such indexes.
        var keys: Set<String>
    }

    /// A session in the database.
    let session: Connection
    /// The time for one statement.
    let timeout: Duration

    /// Defines `dependency`, which has a row for each index, aspect and collation. 100 is the OID of the
    /// database's default collation, and 16384 the first OID of users' objects.
    ///
    /// PostgreSQL records the collations of an index's columns only. Those of its expressions and of its
    /// predicate are read from their node trees, where each node begins with a brace.
    private static let dependencies = #"""
        user_index as (
            select indexrelid as index, indcollation, indclass, concat(indexprs, indpred) as tree
            from pg_index join pg_class c on c.oid = indexrelid
            where indexrelid >= 16384 and indisvalid and relpersistence <> 't'
                  and relnamespace <> 'pg_toast'::regnamespace
        ), index_column as (
            select index, position, coll, opcname, opcintype, amname
            from user_index
                 cross join unnest(indcollation::oid[], indclass::oid[])
                     with ordinality k (coll, class, position)
                 join pg_opclass o on o.oid = class join pg_am am on am.oid = opcmethod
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
            union select index, 'order', coalesce(rngcollation, field.attcollation)
            from index_column join pg_attribute a on a.attrelid = index and a.attnum = position
                 join pg_type t on t.oid = a.atttypid left join pg_range on rngtypid = t.oid
                 left join pg_attribute field on field.attrelid = t.typrelid
            where opcintype in ('anyrange'::regtype, 'record'::regtype)
            union select index, 'order', coll from index_call join pg_collation c on c.oid = coll
            where is_unknown or not collisdeterministic
                  or prosrc ~ '^(text_|bpchar|array_)(lt|le|gt|ge)$|cmp$|_larger$|_smaller$'
            union select index, 'case', coll from index_call
            where is_unknown or prosrc ~ '^(lower|upper|initcap|casefold|unicode_.*)$|regex|icn?like'
            union select index, 'case', 100 from index_column where opcname ~ 'citext'
            union select index, 'words', 100 from index_call where prosrc ~ 'to_ts(vector|query)'
            union select index, 'words', 100 from index_column where opcname ~ 'ltree' and amname = 'gist'
            union select index, 'trigrams', 100 from index_column where opcname ~ '_trgm_ops$'
        )
        """#

    /// The columns of the two catalogs differ between major versions, so they are read as JSON. PostgreSQL 14
    /// tells no version of a database's collation, but all collations of the C library have the same one.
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

    /// The order of the database's own collation is listed even without an index, so that it is on record
    /// before the first index is built. The locales `C` and `POSIX` are the same everywhere.
    private var usesQuestion: String {
        """
        with \(Self.dependencies), used as (
            select aspect, coll, \(HealthQuestion.someNames) as indexes
            from dependency join pg_class on oid = index and relkind = 'i'
            where coll <> 0 group by aspect, coll
            union all select 'order', 100, null
            where not exists (select from dependency join pg_class on oid = index and relkind = 'i'
                              where aspect = 'order' and coll = 100))
        select aspect, coll, indexes,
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
              and (indexes is not null or name !~* '^c([.]|$)')
        order by aspect, coll
        """
    }

    /// - Parameter digests: by key. A digest takes up to some tenths of a second, so each is computed once.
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
                    indexes: row[2]))
        }
        return uses
    }

    /// Works only on a primary, because it uses up one OID.
    func now() throws(PostgresError) -> CollationRecord.Moment {
        let row = try rows(
            "select pg_nextoid('pg_class', 'oid', 'pg_class_oid_index'), "
                + "pg_snapshot_xmax(pg_current_snapshot())::xid"
        ).first
        guard let oid = row?[0].flatMap({ UInt32($0) }), let xid = row?[1].flatMap({ UInt32($0) }) else {
            throw .refused("asking for the next OID", "no answer")
        }
        return CollationRecord.Moment(oid: oid, xid: xid)
    }

    /// An index counts as rebuilt if its file number was given out since the change. The counter of OIDs
    /// wraps around, so the transaction that wrote its row in `pg_class` must be later than the change too.
    ///
    /// The index of an exclusion constraint can't be rebuilt concurrently.
    func staleIndexes(of uses: [CollationUse], by record: CollationRecord) throws(PostgresError)
        -> StaleIndexes?
    {
        let changed = uses.compactMap { use in record.entries[use.key]?.changedAt.map { (use, $0) } }
        if changed.isEmpty { return nil }
        let changes = changed.enumerated().map { number, change in
            "(\(number), '\(change.0.aspect.rawValue)', \(change.0.oid)::oid, \(change.1.oid)::int8, "
                + "'\(change.1.xid)'::xid)"
        }
        let row = try rows(
            """
            with \(Self.dependencies), stale as (
                select c.oid, number, indisexclusion
                from dependency join (values \(changes.joined(separator: ", ")))
                         change (number, aspect, coll, first_oid, first_xid) using (aspect, coll)
                     join pg_class c on c.oid = index and relkind = 'i' join pg_index on indexrelid = index
                where (relfilenode::int8 - first_oid) & 4294967295
                          > (\(try now().oid) - first_oid) & 4294967295
                      or age(c.xmin) > age(first_xid))
            select \(HealthQuestion.someNames),
                   (select string_agg(distinct number::text, ' ') from stale),
                   case when count(*) filter (where not indisexclusion) > 10
                        then 'reindex database concurrently ' || quote_ident(current_database())
                        else array_to_string((array_agg(
                            'reindex index ' || case when indisexclusion then '' else 'concurrently ' end
                                || oid::regclass
                            order by indisexclusion, oid::regclass::text))[1:10], '; ') end,
                   bool_or(indisexclusion) and count(*) filter (where not indisexclusion) <= 10
            from (select distinct oid, indisexclusion from stale) found having count(*) > 0
            """
        ).first
        guard let row else { return nil }
        let numbers = (row[1] ?? "").split(separator: " ").compactMap { Int($0) }
        return StaleIndexes(
            names: row[0] ?? "", statements: row[2] ?? "",
            isBlocking: row[3] == "t", keys: Set(numbers.map { changed[$0].0.key }))
    }

    /// The OIDs of the indexes that are reported when the case of letters changes.
    func indexesThatRelyOnCase() throws(PostgresError) -> [String] {
        try rows("with \(Self.dependencies) select index from dependency where aspect = 'case' and coll <> 0")
            .compactMap { $0[0] }
    }

    private func rows(_ question: String) throws(PostgresError) -> [[String?]] {
        try session.query(question, until: .after(timeout)).cells
    }
}
