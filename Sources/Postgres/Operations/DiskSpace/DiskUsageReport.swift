internal import Platform
internal import Supervision

/// Describes for the operator what uses the space on a disk and what is growing, by comparing two snapshots
/// of the disk's contents.
struct DiskUsageReport {
    let before: DiskContents
    let now: DiskContents
    let context: OperationContext
    let session: Connection

    /// The threshold, in bytes, below which a size or a growth is omitted from the description.
    private static let leastBytes: Int64 = 1 << 20

    /// Returns the description of the disk's contents. The kinds of files that are growing are listed first,
    /// and the others follow by size.
    func survey() throws -> DiskSurvey {
        let kinds = DiskContents.Kind.allCases.map { kind in
            let (size, grown) = (now.bytes[kind] ?? 0, (now.bytes[kind] ?? 0) - (before.bytes[kind] ?? 0))
            return (kind: kind, grown: grown >= Self.leastBytes ? grown : 0, size: size)
        }
        let shown = kinds.filter { $0.size >= Self.leastBytes }
            .sorted { ($0.grown, $0.size) > ($1.grown, $1.size) }
        let parts = try shown.map { kind, grown, size in
            let rate =
                Double(grown) * (Duration.seconds(60) / max(now.takenAt - before.takenAt, .nanoseconds(1)))
            let growth = grown == 0 ? "" : ", growing by \(Int64(rate).byteSize) a minute"
            return "\(size.byteSize) of \(kind.rawValue)\(growth)"
                + (try detail(kind).map { " (\($0))" } ?? "")
        }
        return DiskSurvey(
            "The disk holds " + parts.joined(separator: "; "),
            isMostlyLog: shown.max { $0.size < $1.size }?.kind == .log
                || shown.first.map { $0.kind == .log && $0.grown > 0 } == true)
    }

    private func detail(_ kind: DiskContents.Kind) throws -> String? {
        switch kind {
        case .tables: try describeTopRelation()
        case .wal: try walHolder()
        case .kept: now.kept.joined(separator: ", ")
        case .log: "in " + now.logs.joined(separator: ", ")
        case .temporary, .other: nil
        }
    }

    /// Describes the table or index that grows fastest or, if none grows, the largest one. It returns nil if
    /// there is no relation or its database allows no connections.
    private func describeTopRelation() throws -> String? {
        let all = now.relations.map { (key: $0, grown: $1 - (before.relations[$0] ?? 0), size: $1) }
        guard let first = all.max(by: { ($0.grown, $0.size) < ($1.grown, $1.size) }),
            let database = try session.query(
                "select datname from pg_database where oid::text = $1 and datallowconn", [first.key.database],
                until: context.deadline
            ).value
        else { return nil }
        let there = try Connection.open(
            context.instance.localParameters, inOneOf: [database], until: context.deadline)
        let name = try there.query(
            """
            select coalesce((select oid::regclass from pg_class where reltoastrelid = found), found)
            from pg_filenode_relation($1::oid, $2::oid) found
            """, [first.key.tablespace, first.key.file], until: context.deadline
        ).value
        let rank = first.grown > 0 ? "fastest growing" : "largest"
        return "\(rank): \(name ?? "a new relation") in database \(database), \(first.size.byteSize)"
    }

    /// Describes what retains the most WAL: a replication slot or the archive. It returns nil unless more
    /// than two segments are retained.
    private func walHolder() throws -> String? {
        let row = try session.query(
            """
            select holder, (bytes / 1048576)::bigint
            from pg_size_bytes(current_setting('wal_segment_size')) segment, lateral (
                select case when slot_name = $1 then 'the archive' else 'the slot ' || slot_name end
                           as holder,
                       case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
                            else pg_current_wal_lsn() end - restart_lsn as bytes
                from pg_replication_slots
                union all
                select 'the archive', count(*) * segment from pg_ls_archive_statusdir()
                where name like '%.ready') held
            where bytes > 2 * segment order by bytes desc limit 1
            """, [ArchiveSlot.name], until: context.deadline
        ).first
        return row.map { held in
            let bytes: Int64 = (Int64(held[1] ?? "") ?? 0) << 20
            return "\(bytes.byteSize) of WAL are held for \(held[0] ?? "?")"
        }
    }
}
