public import Supervision

/// Reads from Postgres how close the server is to transaction ID wraparound, and what prevents vacuum from
/// freezing old rows.
extension VacuumHorizon {
    /// The query for the age of the oldest unfrozen transaction ID and multixact ID, and for the five oldest
    /// replication slots, prepared transactions or sessions that hold vacuum back.
    ///
    /// The query needs no transaction ID, so it works even when Postgres refuses to assign one. It returns no
    /// rows on a standby. Running vacuums are excluded, because one vacuum does not hold back another.
    public static let question = """
        select xids, current_setting('autovacuum_freeze_max_age'),
               multixacts, current_setting('autovacuum_multixact_freeze_max_age'), holders.*
        from (select max(age(datfrozenxid)) xids, max(mxid_age(datminmxid)) multixacts
              from pg_database where datconnlimit <> -2) ages
        left join (
            select greatest(age(xmin), age(catalog_xmin)), 'the replication slot ' || slot_name,
                   format('have the consumer of the replication slot %s catch up. Only if the consumer is '
                          || 'gone for good: select pg_drop_replication_slot(%L)', slot_name, slot_name),
                   case when not active then slot_name::text end
            from pg_get_replication_slots()
            union all
            select age(transaction), format('the prepared transaction %L', gid),
                   \(HealthQuery.preparedRemedy), null
            from pg_prepared_xact()
            union all
            select greatest(age(backend_xid), age(backend_xmin)), 'the transaction of process ' || pid,
                   format('select pg_terminate_backend(%s)', pid), null
            from pg_stat_get_activity(null)
            where backend_type <> 'autovacuum worker' and query !~* '^\\s*vacuum'
                  and greatest(age(backend_xid), age(backend_xmin)) > 1000000
            order by 1 desc nulls last limit 5) holders on true
        where not pg_is_in_recovery() order by 5 desc
        """

    public init?(rows: [[String?]]) {
        guard let numbers = rows.first?.prefix(4).compactMap({ $0.flatMap { Int64($0) } }), numbers.count == 4
        else { return nil }
        let holders = rows.compactMap { row in
            row[4].flatMap { Int64($0) }.map {
                XminHolder(name: row[5] ?? "", remedy: row[6] ?? "", age: $0, idleSlot: row[7])
            }
        }
        self.init(
            transactions: WraparoundAge(numbers[0], freezeAt: numbers[1]),
            multixacts: WraparoundAge(numbers[2], freezeAt: numbers[3]),
            holders: holders)
    }
}
