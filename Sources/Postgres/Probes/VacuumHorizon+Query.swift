public import Supervision

extension VacuumHorizon {
    /// It needs no transaction ID, and has no rows on a standby. A running vacuum holds no other one back.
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
                   \(HealthQuestion.preparedRemedy), null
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
                Holder(name: row[5] ?? "", remedy: row[6] ?? "", age: $0, idleSlot: row[7])
            }
        }
        self.init(
            transactions: Age(numbers[0], freezeAt: numbers[1]),
            multixacts: Age(numbers[2], freezeAt: numbers[3]),
            holders: holders)
    }
}
