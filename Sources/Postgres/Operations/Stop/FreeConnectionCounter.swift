internal import Platform
internal import Supervision

/// Finds out how many more client connections Postgres would accept: in total, and for each role and database
/// that has a connection limit.
enum FreeConnectionCounter {
    /// The number of free connections that are not counted, because the agent opens short-lived sessions of
    /// its own that may need them.
    private static let margin = 2

    private static let question = """
        with client as materialized (
            select usesysid, datid from pg_stat_get_activity(null) where backend_type = 'client backend')
        select null, null, current_setting('max_connections')::int - (select count(*) from client) - \(margin)
            - (select sum(setting::int) from pg_settings where name like '%reserved\\_connections')
        union all select encode(convert_to(rolname, getdatabaseencoding()), 'hex'), null,
            rolconnlimit - count(*)
        from pg_roles join client on oid = usesysid where rolconnlimit >= 0 and not rolsuper
        group by rolname, rolconnlimit
        union all select null, encode(convert_to(datname, getdatabaseencoding()), 'hex'),
            datconnlimit - count(*)
        from pg_database join client on oid = datid where datconnlimit >= 0 group by datname, datconnlimit
        """

    private static func bytes(_ hexadecimal: String) -> [UInt8] {
        let digits = hexadecimal.compactMap(\.hexDigitValue)
        return stride(from: 1, to: digits.count, by: 2).map { UInt8(digits[$0 - 1] << 4 | digits[$0]) }
    }

    static func freeSlots(in context: OperationContext) throws -> [FreeConnectionSlots] {
        try context.openSession().query(question, until: context.deadline).cells.map { row in
            FreeConnectionSlots(
                role: row[0].map(bytes), database: row[1].map(bytes),
                count: max(0, row[2].flatMap { Int($0) } ?? 0))
        }
    }
}
