internal import Platform
internal import Supervision
internal import Synchronization

/// Warms the page cache of the next primary before a switchover. It lists the pages in the current primary's
/// shared buffers, and makes the next primary read the same pages from disk (docs/internals/switchover.md:
/// Prewarming).
final class Prewarm: Sendable {
    /// The longest time for which prewarming delays the switchover. Clients can still write during this time.
    private static let timeout = Duration.seconds(5)
    /// The maximum number of pages to prewarm, which is 1 GB. Few disks can read more scattered pages within
    /// `timeout`.
    private static let mostPages = 131_072
    /// The maximum number of parallel sessions on the next primary. Several are used because each session
    /// issues only one read at a time.
    private static let mostReaders = 4
    /// The number of batches for which one session is opened. Fewer batches are not worth the cost of another
    /// login.
    private static let batchesPerReader = 16

    /// The batches that are still to be read, each as the parameter values for the query `reading`. The most
    /// used pages are last, because the readers take batches from the end.
    private let batches: Mutex<[[String?]]>
    private let bytes = Atomic(0)
    private let deadline = Deadline.after(timeout)
    private let readers = Mutex<[Thread]>([])

    /// Lists the local shared buffers, and starts threads that read the same pages on `target`. The caller
    /// must call `finish` afterwards.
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

    /// Waits until all pages have been read or the timeout has expired.
    ///
    /// - Returns: the number of bytes that the next primary has read.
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

    /// Lists the pages in the local shared buffers, as batches for the query `reading`.
    ///
    /// The function of pg_buffercache is declared in a transaction that is never committed, so no database
    /// needs the extension. `session_replication_role = replica` keeps event triggers from firing.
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

    /// The query that groups the buffered pages into runs of up to 32 adjacent pages, and the runs into
    /// batches of 32. Each row is one batch, as three arrays: file paths, byte offsets and lengths. The most
    /// used pages come first.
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

    /// The query that reads one batch on the next primary. It ignores missing files, because a standby has no
    /// files for unlogged tables, and may not have replayed the creation of the newest files.
    private static let reading = """
        select sum(length(pg_read_binary_file(path, start, bytes, true)))
        from unnest($1::text[], $2::int8[], $3::int8[]) as run (path, start, bytes)
        """
}
