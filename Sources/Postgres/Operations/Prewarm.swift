internal import Platform
internal import Supervision
internal import Synchronization

/// Has the next primary read the pages of this primary's shared buffers into its page cache
/// (docs/internals/switchover.md: Prewarming).
final class Prewarm: Sendable {
    /// The switchover waits no longer, while clients still write.
    private static let timeout = Duration.seconds(5)
    /// 1 GB: few disks read more scattered pages within the timeout.
    private static let mostPages = 131_072
    /// Each session waits for one read at a time.
    private static let mostReaders = 4
    /// Fewer batches are not worth another login.
    private static let batchesPerReader = 16

    /// The values for `reading`, the most used pages last.
    private let batches: Mutex<[[String?]]>
    private let bytes = Atomic(0)
    private let deadline = Deadline.after(timeout)
    private let readers = Mutex<[Thread]>([])

    /// Lists the buffers, and begins to read them at `target`. `finish` must follow.
    init(_ target: Upstream, in context: OperationContext) {
        let list: [[String?]]
        do { list = try Self.list(by: try context.openSession(), until: deadline) } catch {
            Log.notice(
                "\(target.member) is not prewarmed and may have a cold cache, because the pages in the "
                    + "shared buffers of the local Postgres can't be listed: \(error)")
            list = []
        }
        batches = Mutex(list.reversed())
        let (instance, cancellation) = (context.instance, context.cancellation)
        let wanted = (list.count + Self.batchesPerReader - 1) / Self.batchesPerReader
        for _ in 0..<min(wanted, Self.mostReaders) {
            do {
                let reader = try Thread.start(name: "prewarm") { [self] in
                    read(at: target, from: instance, cancellation)
                }
                readers.withLock { $0.append(reader) }
            } catch { Log.notice("\(target.member) is not fully prewarmed: \(error)") }
        }
    }

    /// Waits until all is read or the time is over.
    ///
    /// - Returns: how many bytes the target has read.
    @discardableResult
    func finish() -> Int {
        for reader in readers.withLock({ exchange(&$0, with: []) }) { reader.join() }
        return bytes.load(ordering: .relaxed)
    }

    private func read(at target: Upstream, from instance: PostgresInstance, _ cancellation: Cancellation) {
        do throws(PostgresError) {
            let session = try target.session(from: instance, until: deadline)
            while !cancellation.isCancelled, let batch = batches.withLock({ $0.popLast() }) {
                let read = try session.query(Self.reading, batch, until: deadline).value
                bytes.add(read.flatMap { Int($0) } ?? 0, ordering: .relaxed)
                if deadline.isPast { throw PostgresError(.timedOut, "reading the pages") }
            }
        } catch { Log.notice("\(target.member) is not fully prewarmed: \(error)") }
    }

    /// The function of pg_buffercache is declared in a transaction that is never committed, so no database
    /// needs the extension. The replica role keeps event triggers from firing.
    private static func list(by session: Connection, until deadline: Deadline) throws(PostgresError)
        -> [[String?]]
    {
        _ = try session.command(
            """
            begin read write;
            set local session_replication_role = replica;
            set local statement_timeout = \(timeout.wholeSeconds * 1000);
            create function pg_temp.buffers() returns setof record
                language c as '$libdir/pg_buffercache', 'pg_buffercache_pages'
            """, until: deadline)
        return try session.query(listing, [String(mostPages)], until: deadline).cells
    }

    /// Batches of 32 runs of up to 32 adjacent pages: paths, offsets and lengths. The most used come first.
    private static let listing = """
        with buffer as (
            select * from pg_temp.buffers() as buffer (
                id int, file oid, space oid, database oid, fork int2, block int8,
                dirty bool, uses int2, pins int)
            where uses > 0 order by uses desc limit $1
        ), page as (
            select case space when 1663 then 'base/' || database when 1664 then 'global'
                    else format('pg_tblspc/%s/PG_%s_%s/%s', space,
                        current_setting('server_version_num')::int / 10000, catalog_version_no, database)
                end || '/' || file || (array['', '_fsm', '_vm', '_init'])[fork + 1]
                    || coalesce('.' || nullif(block / blocks_per_segment, 0), '') as path,
                block % blocks_per_segment as block, uses, database_block_size as size,
                block - row_number() over (partition by space, database, file, fork order by block) as island
            from buffer, pg_control_init(), pg_control_system()
        ), run as (
            select path, min(block) * size as start, count(*) * size as bytes,
                row_number() over (order by max(uses) desc, path, min(block)) / 32 as batch
            from page group by path, size, island, block / 32
        )
        select array_agg(path), array_agg(start), array_agg(bytes) from run group by batch order by batch
        """

    /// A standby has no files of unlogged tables, and may not have replayed the newest ones.
    private static let reading = """
        select sum(length(pg_read_binary_file(path, start, bytes, true)))
        from unnest($1::text[], $2::int8[], $3::int8[]) as run (path, start, bytes)
        """
}
