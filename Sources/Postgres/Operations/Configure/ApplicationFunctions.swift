/// Installs the schema `matriarch` for applications, in the template and so in each database made from it.
struct ApplicationFunctions {
    let context: OperationContext

    /// These let a client read its own writes on a standby, with the `pg_current_wal_insert_lsn()` that it
    /// took after its commit.
    private static let functions = [
        "create schema if not exists matriarch",
        "grant usage on schema matriarch to public",
        """
        create or replace function matriarch.wait_for_lsn(target pg_lsn, patience interval default '5 s')
        returns boolean language plpgsql as $$
        begin
            for look in 0 .. ceil(extract(epoch from patience) * 200)::bigint loop
                if not pg_is_in_recovery() or pg_last_wal_replay_lsn() >= target then return true; end if;
                perform pg_sleep(0.005);
            end loop;
            return false;
        end
        $$
        """,
        """
        comment on function matriarch.wait_for_lsn is
        'Waits until this server shows what the primary had written at that place; false when not in time.'
        """,
    ]

    /// Creates the functions if they are missing, which happens once in a cluster's life.
    func reconcileFunctions(_ session: Connection) throws(PostgresError) {
        let known = "select to_regprocedure('matriarch.wait_for_lsn(pg_lsn, interval)') is not null"
        if try session.query(known, until: context.deadline).value == "t" { return }
        let template = context.instance.localParameters.merging(["dbname": "template1"]) { $1 }
        for statement in Self.functions {
            _ = try Connection.open(template, until: context.deadline).query(
                statement, until: context.deadline)
        }
        // This database comes last, because its function shows that the template has one too.
        for statement in Self.functions { _ = try session.query(statement, until: context.deadline) }
    }
}
