internal import Platform
public import Supervision

/// An SQL query with which `matriarch doctor` looks for a condition that is likely to cause trouble later.
/// The query returns one row for each problem, with two columns: a description of the problem, and how to
/// repair it.
struct HealthQuery {
    let subject: String
    let severity: DiagnosticFinding.Severity
    var needs = PostgresVersion.Feature.baseline
    let statement: String

    /// The queries that concern the whole server, and so need to run in only one database.
    static let all =
        [
            prepared, databaseCollations, checksums, slots, formerSlots, replay,
            conflicts,
        ]
        + unreplicated
        + logins

    static func findings(
        _ questions: [HealthQuery], by session: Connection, until deadline: Deadline
    ) throws(PostgresError) -> [DiagnosticFinding] {
        var findings: [DiagnosticFinding] = []
        for question in questions where session.version.has(question.needs) {
            findings += try session.query(question.statement, until: deadline).cells.map { row in
                DiagnosticFinding(question.severity, question.subject, row[0] ?? "", remedy: row[1])
            }
        }
        return findings
    }

    /// An SQL expression that builds the advice for the unfinished prepared transaction named in the column
    /// `gid`. The advice refers to the transaction manager, because only it knows whether to commit or roll
    /// back.
    static let preparedRemedy = """
        format('let the transaction manager finish the transaction. If it cannot, find out whether the '
            || 'other participants committed or rolled back. Then do the same on the primary, '
               || 'in the database of the transaction: commit prepared %L, or rollback prepared %1$L', gid)
        """

    private static let prepared = HealthQuery(
        subject: "transactions", severity: .warning,
        statement: """
            select 'a prepared transaction is unfinished in database ' || database
                       || ': it keeps its locks, also after a failover, and holds back vacuum',
                   \(preparedRemedy)
            from pg_prepared_xacts order by prepared limit 5
            """)

    private static let checksums = HealthQuery(
        subject: "checksums", severity: .note,
        statement: """
            select 'data_checksums is off: corruption on disk is found late, and spreads to clones',
                   'follow "Turning on data checksums" in the manual; all members must end up with the same '
                       || 'setting'
            where current_setting('data_checksums') = 'off'
            """)

    /// Finds the inactive replication slots that hold more WAL than `max_wal_size`, or have lost WAL.
    /// Matriarch's own slots are excluded, because the agent keeps them on purpose and limits how much WAL
    /// they hold.
    private static let slots = HealthQuery(
        subject: "slots", severity: .warning,
        statement: """
            select 'replication slot ' || slot_name || ' is inactive' || case when wal_status = 'lost'
                       then ', and WAL that it needs is gone' else ', and it keeps more WAL than usual' end,
                   case when wal_status = 'lost' then 'its consumer needs a full copy and a new slot'
                        else 'start its consumer. Only if the consumer is gone for good' end
                       || ': select pg_drop_replication_slot(' || quote_literal(slot_name) || ')'
            from pg_replication_slots
            where not pg_is_in_recovery() and not active and wal_status <> 'reserved'
                  and slot_name not like 'matriarch\\_%' order by slot_name
            """)

    private static let formerSlots = HealthQuery(
        subject: "slots", severity: .warning,
        statement: """
            select 'replication slot ' || slot_name || ' of the former manager is inactive, '
                       || 'and keeps WAL',
                   'adopt the standby that used this slot. If it is already adopted or no longer needed'
                    || ': select pg_drop_replication_slot('
                       || quote_literal(slot_name) || ')'
            from pg_replication_slots
            where not active and (pg_stat_file(
                'pg_replslot/' || slot_name || '/\(PreviousManagerSlots.markName)', true)).size is not null
            order by slot_name
            """)

    private static let replay = HealthQuery(
        subject: "replay", severity: .warning,
        statement: """
            select 'max_standby_streaming_delay = -1: one long query on a standby can delay '
                    || 'WAL replay, and therefore a switchover',
                   'if queries on standbys may be cancelled when they hold up replay for 30 s, remove any '
                       || 'ALTER SYSTEM value, and run: matriarch config set max_standby_streaming_delay=30s'
            where current_setting('max_standby_streaming_delay') = '-1'
            """)

    /// Finds the session that blocks WAL replay on a standby.
    ///
    /// Postgres identifies the blocking session only for a conflict on a lock. For a conflict on a snapshot
    /// or a buffer pin, the query reports the session with the oldest transaction, as the most likely cause.
    /// The session's query text is not reported, because it may contain secrets that only readers of
    /// `pg_stat_activity` may see.
    private static let conflicts = HealthQuery(
        subject: "replay", severity: .warning,
        statement: """
            select 'a query holds up WAL replay: '
                       || case when s.wait_event_type = 'Lock' then '' else 'probably ' end
                       || format('process %s of role %s in database %s (application "%s"), %s, begun %s',
                                 a.pid, a.usename, a.datname, a.application_name, a.state,
                                 date_trunc('second', a.xact_start)),
                   format('to see the query, run on that standby: '
                    || 'select query from pg_stat_activity where pid = %s; to terminate its session: '
                          || 'select pg_terminate_backend(%1$s)', a.pid)
            from pg_stat_activity s join pg_stat_activity a on case
                when s.wait_event_type = 'Lock' then a.pid in (
                    select h.pid from pg_locks w join pg_locks h using (database, relation)
                    where w.pid = s.pid and not w.granted and h.granted)
                else s.wait_event in (\(WaitEvent.list(WaitEvent.replayConflicts)))
                     and a.backend_xmin is not null and a.backend_type = 'client backend' end
            where s.backend_type = 'startup' and a.usename <> current_user
            order by a.xact_start limit 1
            """)
}

extension PostgresInstance {
    /// Returns the path of the TLS certificate that Postgres presents to clients. Returns nil if TLS is off
    /// or Postgres does not answer.
    public func certificateFile(within budget: Duration) -> String? {
        let deadline = Deadline.after(budget)
        let statement = "select current_setting('ssl_cert_file') where current_setting('ssl')::bool"
        guard let session = try? openSession(until: deadline),
            let name = try? session.query(statement, until: deadline).cells.first?[0]
        else { return nil }
        return absolute(name)
    }

    /// Runs the health queries of `matriarch doctor` on the local Postgres, and returns their findings. This
    /// call blocks, so it must not run on the agent's control thread.
    public func selfReport(within budget: Duration) -> [DiagnosticFinding] {
        let deadline = Deadline.after(budget)
        var findings = pathFindings
        do throws(PostgresError) {
            let session = try openSession(["lock_timeout=500ms"], until: deadline)
            findings += try HealthQuery.findings(HealthQuery.all, by: session, until: deadline)
            findings += try libraryFindings(session, until: deadline)
            findings += try databaseFindings(session, until: deadline)
            return findings.isEmpty
                ? [DiagnosticFinding(.ok, "postgres", "no harmful setting was found")] : findings
        } catch {
            let remedy = "see the server log, and `matriarch status`"
            return findings + [
                DiagnosticFinding(
                    .warning, "postgres", "Postgres could not be queried: \(error)", remedy: remedy)
            ]
        }
    }

    /// Finds the roles and databases that preload a library at login that is not installed on this member.
    /// Their sessions can't log in on this member.
    private func libraryFindings(_ session: Connection, until deadline: Deadline) throws(PostgresError)
        -> [DiagnosticFinding]
    {
        let question = """
            select coalesce('role ' || rolname, 'all roles') || coalesce(' in database ' || datname, ''),
                   split_part(line, '=', 1), substr(line, strpos(line, '=') + 1),
                   concat_ws(':', current_setting('dynamic_library_path'), (
                       select string_agg(substr(path, strpos(path, '=') + 1), ':')
                       from pg_db_role_setting other, unnest(other.setconfig) path
                       where starts_with(path, 'dynamic_library_path=')
                           and (s.setrole = 0 or other.setrole in (0, s.setrole))
                           and (s.setdatabase = 0 or other.setdatabase in (0, s.setdatabase))))
            from pg_db_role_setting s left join pg_roles r on r.oid = setrole
                 left join pg_database d on d.oid = setdatabase, unnest(setconfig) line
            where line ~ '^(session|local)_preload_libraries=' order by 1 limit 1000
            """
        let findings = try session.query(question, until: deadline).cells.compactMap { row in
            SharedLibraryLocator(self, path: row[3]).missing(in: row[2] ?? "", of: row[1] ?? "").first.map {
                library in
                DiagnosticFinding(
                    .warning, "logins",
                    "\(row[0] ?? "") can't log in here: \(row[1] ?? "") lists the library \(library), "
                        + "which is not installed",
                    remedy: "install the library's package on this member, or reset that setting")
            }
        }
        return Array(findings.prefix(20))
    }

    private var pathFindings: [DiagnosticFinding] {
        do { try DataDirectory.checkReplaceable(self) } catch {
            return [DiagnosticFinding(.warning, "disk", error.doing, remedy: error.message)]
        }
        return []
    }
}
