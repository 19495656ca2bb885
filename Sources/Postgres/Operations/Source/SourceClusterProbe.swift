internal import Glibc
internal import Platform
internal import Supervision
internal import Synchronization

/// Probes the hosts of a standby cluster's *source*, the external cluster from which it replicates, over the
/// replication protocol. The result says which host is the primary, how far its WAL goes, and whether this
/// member can stream from it (docs/internals/standby-clusters.md).
struct SourceClusterProbe {
    let plan: SourceProbeRequest
    let context: OperationContext
    private var instance: PostgresInstance { context.instance }

    typealias ProbedHost = (upstream: Upstream, session: Connection, server: SourceClusterStatus.SourceServer)
    private static let timeout = Duration.seconds(3)
    private var deadline: Deadline { Deadline.after(Self.timeout) }

    func run() throws -> SourceClusterStatus {
        let follows = plan.purpose == .following
        let watch = follows ? try SourceRestartMonitor.renewed(for: plan, instance) : nil
        var view = SourceClusterStatus()
        let local = follows ? context.statusQuery.look().flatMap { $0.state == .standby ? $0 : nil } : nil
        view.own = local?.position
        view.ownForks =
            try view.own.flatMap { try context.wal.history($0.timeline)?.forks(leadingTo: $0.timeline) } ?? []
        view.hostsWithoutSlot = plan.hostsWithoutSlot
        let answers = askHosts(plan.purpose == .partner ? try primaries(&view) : plan.hosts, &view)
        let best = answers.last
        let primary = best.flatMap { $0.server.isPrimary ? $0.server.host : nil }
        if primary == nil, follows, let found = try shutdown() {
            (view.shutdown, view.shutdownTime) = (found.end, found.time)
        }
        if let watch { view.port = watch.report(primary: primary) }
        if local != nil {
            view.mismatch = try Self.mismatch(by: try context.statusQuery.connected(until: deadline))
            view.raisedLimits = try raisedLimits()
        }
        guard let (upstream, session, server) = best else { return view }
        view.server = server
        let history = try session.timelineHistory(of: server.position.timeline)
        view.server?.forks = history.forks(leadingTo: server.position.timeline)
        let ours = try DataDirectory.binaryVersion(instance)
        if let own = Int(ours), own < session.version.major {
            view.server?.upgrade = own...session.version.major
        }
        guard server.systemIdentifier == plan.systemIdentifier ?? server.systemIdentifier else { return view }
        guard String(session.version.major) == ours else {
            view.failure =
                "the source server runs PostgreSQL \(session.version.major), but this member's programs in "
                + "\(instance.binDirectory) are version \(ours)"
            return view
        }
        if plan.systemIdentifier == nil { compareLibraries(with: upstream, &view) }
        // A check for a split brain (`.partner`) compares WAL only to see whether the host is this cluster's
        // own primary under another name. That requires the same timeline.
        if let own = plan.own, plan.purpose != .partner || own.timeline == server.position.timeline {
            do {
                view.comparison = try CompareWAL(own: own, context: context).run(
                    with: (upstream, session, server), history: history)
            } catch {
                view.failure = "the source server's WAL can't be compared with this cluster's WAL: \(error)"
            }
        }
        guard let system = plan.systemIdentifier, follows else { return view }
        let others = answers.dropLast().filter {
            $0.server.systemIdentifier == system && !$0.server.isPrimary
        }
        SourceSlot(
            instance: instance, local: local, best: (upstream, session, server), others: others.reversed()
        )
        .maintainSourceSlot(&view)
        return view
    }

    /// Returns the settings, such as `max_connections`, that the agent raised at this standby's start because
    /// the source's WAL requires higher values than the configuration files have. Each entry has the required
    /// value.
    private func raisedLimits() throws -> [PostgresSetting] {
        let names = StartSettings.defaultSizes(of: instance.version).keys.filter {
            $0 != "max_replication_slots"
        }.sorted()
        let question = "select " + names.map { "current_setting('\($0)')" }.joined(separator: ", ")
        let running =
            try context.statusQuery.connected(until: deadline).query(question, until: deadline).first ?? []
        let raised = try zip(names, running).compactMap { name, value -> (name: String, filed: Int)? in
            let least = name == "max_wal_senders" ? ManagedSettings.walSenders : 0
            let filed = max(least, try StartSettings(context: context).ownSize(name))
            return value.flatMap { Int($0) } ?? 0 > filed ? (name, filed) : nil
        }
        if raised.isEmpty { return [] }
        let required = try ControlData.read(instance).required
        return raised.compactMap { name, filed in
            required[name].flatMap { $0 > filed ? PostgresSetting(name, String($0)) : nil }
        }
    }

    /// Returns the hosts that run a primary or, if there are none, at most one host that runs a standby. All
    /// hosts are queried in parallel, because the hosts of a lost site never answer, and one that returns
    /// waits only briefly for the plan's notice.
    private func primaries(_ view: inout SourceClusterStatus) throws -> [Upstream] {
        let found = Mutex<[(upstream: Upstream, answer: Result<Bool, PostgresError>)]>([])
        var threads: [Thread] = []
        do {
            defer { for thread in threads { thread.join() } }
            for upstream in plan.hosts {
                threads.append(
                    try Thread.start(name: "ask-partner") { [instance, plan] in
                        do throws(PostgresError) {
                            guard
                                let host = try Self.askIfListening(upstream, as: plan.notice, from: instance)
                            else { return }
                            found.withLock { $0.append((upstream, .success(host.server.isPrimary))) }
                            guard host.server.isPrimary, plan.notice != nil else { return }
                            withExtendedLifetime(host) { Deadline.pause(SourceProbeRequest.noticeTime) }
                        } catch { found.withLock { $0.append((upstream, .failure(error))) } }
                    })
            }
        }
        var (writing, others, rejections) = ([Upstream](), [Upstream](), 0)
        for (upstream, answer) in found.withLock({ $0 }) {
            do { try answer.get() ? writing.append(upstream) : others.append(upstream) } catch {
                view.doubts.append("\(error)")
                if error.state?.category == "28" { rejections += 1 }
            }
        }
        view.isRejected = rejections == plan.hosts.count
        return writing.isEmpty ? Array(others.prefix(1)) : writing
    }

    /// Queries each host, and returns the answers sorted so that the best host comes last. A server with this
    /// cluster's system identifier ranks above any other. After that, a primary ranks above a standby, then
    /// the later timeline wins, and then the higher LSN.
    private func askHosts(_ hosts: [Upstream], _ view: inout SourceClusterStatus) -> [ProbedHost] {
        var answers: [ProbedHost] = []
        for upstream in hosts {
            do {
                if let answer = try Self.askIfListening(upstream, from: instance) { answers.append(answer) }
            } catch {
                view.doubts.append("\(error)")
                if error.state != .cannotConnectNow { view.blindness = view.blindness ?? "\(error)" }
            }
        }
        for (_, _, server) in answers
        where server.systemIdentifier != plan.systemIdentifier ?? server.systemIdentifier {
            view.doubts.append(
                "the server at \(server.host) has a system identifier that is not this cluster's, so this "
                    + "cluster can't replicate from that server")
            view.blindness = view.blindness ?? view.doubts.last
        }
        func rank(_ server: SourceClusterStatus.SourceServer) -> (Int, Int, Timeline, LSN) {
            let isOurs = server.systemIdentifier == plan.systemIdentifier
            return (isOurs ? 1 : 0, server.isPrimary ? 1 : 0, server.position.timeline, server.position.lsn)
        }
        return answers.reversed().sorted { rank($0.server) < rank($1.server) }
    }

    /// Queries one host, and returns nil if no Postgres is listening there. A broken connection is retried,
    /// because a server that is shutting down breaks connections, and that does not show yet whether the
    /// server is down.
    private static func askIfListening(
        _ upstream: Upstream, as name: String? = nil, from instance: PostgresInstance, tries: Int = 3
    ) throws(PostgresError) -> ProbedHost? {
        let isQuickUntil = Deadline.after(.seconds(1))
        do { return try Self.ask(upstream, as: name, from: instance) } catch {
            // A refused TCP connection is taken as proof that no Postgres is listening on that host.
            if error.kind == .unreachable, error.message.contains("Connection refused") { return nil }
            let isBrokenOff = [.unreachable, .lost, .server(SQLState("57P01"))].contains(error.kind)
            guard isBrokenOff, tries > 1 else { throw error }
            Deadline.pause(.milliseconds(20))
            return try askIfListening(
                upstream, as: name, from: instance, tries: isQuickUntil.isPast ? 1 : tries - 1)
        }
    }

    /// - Parameter name: The session's `application_name`; nil for the usual one.
    static func ask(_ upstream: Upstream, as name: String? = nil, from instance: PostgresInstance)
        throws(PostgresError) -> ProbedHost
    {
        var deadline: Deadline { Deadline.after(timeout) }
        var asking = upstream
        asking.applicationName = name ?? "matriarch_survey"
        let session = try asking.replicationSession(from: instance, until: deadline)
        let row = try session.command("IDENTIFY_SYSTEM", until: deadline).first?.map { $0 ?? "" } ?? []
        guard row.count >= 3, let system = UInt64(row[0]), let timeline = Timeline(row[1]),
            let lsn = LSN(row[2])
        else {
            throw .refused("asking \(upstream.address)", "the server reported no WAL position")
        }
        let server = SourceClusterStatus.SourceServer(
            host: .init(address: upstream.address, port: upstream.port), systemIdentifier: system,
            position: WALPosition(timeline: timeline, lsn: lsn), isPrimary: !session.isInRecovery)
        return (upstream, session, server)
    }

    /// Checks whether the last record in this standby's WAL is a shutdown checkpoint.
    ///
    /// - Returns: The end of the local WAL and the time of that checkpoint; nil if the last record is of
    ///   another kind, or if the local Postgres is not a standby.
    private func shutdown() throws -> (end: WALPosition, time: String)? {
        guard let report = context.statusQuery.look(), report.state == .standby, let end = report.position
        else {
            return nil
        }
        let size = try ControlData.read(instance).segmentBytes
        // A checkpoint record has less than 200 bytes, so the last 256 bytes of WAL are enough to read. The
        // first attempt stays within the last segment, because the previous segment has no records at its end
        // if it was switched early.
        let (near, segment) = (end.lsn.bytes - 256, (end.lsn.bytes - 1) / size * size)
        for start in Set([max(near, segment), near]).sorted(by: >) {
            let names = [LSN(start), LSN(segment)].map {
                WALNames.segment($0, timeline: end.timeline, segmentBytes: size)
            }
            let arguments = ["-p", context.wal.path, "-s", "\(LSN(start))", "-e", "\(end.lsn)"] + names
            var output = ""
            try instance.dumpWAL(arguments, until: deadline) { output += $0 + "\n" }
            guard
                let last = output.matches(
                    of: #/(\d+), tx: +0, lsn: (\S+), prev \S+ desc: CHECKPOINT_SHUTDOWN /#
                ).last,
                let length = UInt64(last.1), let record = LSN(String(last.2))
            else { continue }
            let pages = WALPageLayout(segmentBytes: size)
            guard pages.end(ofRecordAt: record, length: length) == end.lsn else { continue }
            return (end, try time(ofCheckpointAt: record, length: length, on: end.timeline, pages))
        }
        return nil
    }

    /// Reads the time from a checkpoint record in the WAL files, because `pg_waldump` does not print it. The
    /// result is in ISO 8601 format and in UTC.
    ///
    /// The field begins 24 bytes before the end of the record (`CheckPoint` in pg_control.h). It is read byte
    /// by byte, because a WAL page header may lie within the record.
    private func time(
        ofCheckpointAt record: LSN, length: UInt64, on timeline: Timeline, _ pages: WALPageLayout
    )
        throws -> String
    {
        let bytes = try (length - 24..<length - 16).flatMap { offset -> [UInt8] in
            let place = pages.end(ofRecordAt: record, length: offset + 1).bytes - 8 + offset % 8
            let name = WALNames.segment(LSN(place), timeline: timeline, segmentBytes: pages.segmentBytes)
            return try Files.read("\(context.wal.path)/\(name)", at: place % pages.segmentBytes, count: 1)
        }
        let seconds = Int64(truncatingIfNeeded: UInt64(littleEndianBytes: bytes))
        return WallClock.iso8601((seconds, 0)).prefix(19) + "Z"
    }

    private func compareLibraries(with upstream: Upstream, _ view: inout SourceClusterStatus) {
        do throws(PostgresError) {
            view.mismatch = try Self.mismatch(by: try upstream.session(from: instance, until: deadline))
        } catch {
            // The source's role may be allowed only replication connections, so a permanent error is ignored.
            // The library versions are then compared later, on the cloned data.
            if error.isTransient { view.failure = "\(error)" }
        }
    }

    /// Returns an error message if a database's collation version differs from the version of this machine's
    /// glibc; otherwise nil. PostgreSQL 14 records no version for databases, so there the version of the
    /// matching collation is used.
    private static func mismatch(by session: Connection) throws(PostgresError) -> String? {
        let question = """
            select d.datname, coalesce(to_jsonb(d) ->> 'datcollversion', c.collversion) from pg_database d
            left join pg_collation c on c.collprovider = 'c' and not to_jsonb(d) ? 'datcollversion'
                and lower(replace(c.collcollate, '-', '')) = lower(replace(d.datcollate, '-', ''))
            where d.datallowconn and coalesce(to_jsonb(d) ->> 'datlocprovider', 'c') = 'c' order by 1
            """
        var buffer = [CChar](repeating: 0, count: 64)
        confstr(Int32(_CS_GNU_LIBC_VERSION), &buffer, buffer.count)
        let name = String(decoding: buffer.prefix { $0 != 0 }.map(UInt8.init), as: UTF8.self)
        let ours = name.trimmingPrefix("glibc ")
        let rows = try session.query(question, until: .after(timeout)).cells
        guard let other = rows.first(where: { $0[1].map { $0 != ours } == true }) else { return nil }
        return
            "the source cluster's database \(other[0] ?? "") sorts text with version \(other[1] ?? "") of "
            + "the C library, but this machine has \(ours). Indexes would be wrong here: use the same "
            + "operating system as the source cluster"
    }
}
