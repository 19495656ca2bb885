internal import Platform
internal import Supervision

/// Maintains a standby cluster's replication slot on its *source*, the external cluster from which it
/// replicates. The slot is created on the source host that this cluster needs to stream from, and is dropped
/// on the source's other standbys (docs/internals/standby-clusters.md: The slot).
struct SourceSlot {
    typealias ProbedHost = SourceClusterProbe.ProbedHost

    let instance: PostgresInstance
    /// The state of the local Postgres; nil unless it is running as a standby.
    let local: PostgresReport?
    /// The preferred host to stream from: the source's primary or, if there is none, the standby with the
    /// most WAL.
    let best: ProbedHost
    /// The source's standbys other than `best`, ordered so that the standby with the most WAL comes first.
    let others: [ProbedHost]

    private static let (exists, isMissing, isActive, isInvalid) = ("42710", "42704", "55006", "55000")
    private static let walIsRemoved = "58P01"

    private var name: String { best.upstream.slot }
    private var deadline: Deadline { .after(.seconds(3)) }

    func maintainSourceSlot(_ view: inout SourceClusterStatus) {
        if local?.streaming == true, !others.contains(where: feeds) {
            if feeds(best), best.server.isPrimary { for host in others { drop(at: host, &view) } }
            return
        }
        do throws(PostgresError) { try prepare(best, &view) } catch {
            if error.state?.code == Self.walIsRemoved {
                view.feeder = (others.first(where: feeds) ?? others.first { serves($0, &view) })?.server.host
            }
            if view.feeder == nil { view.failure = "\(error)" }
        }
    }

    private func feeds(_ host: ProbedHost) -> Bool {
        local?.streaming == true && local?.streamingFrom == "\(host.upstream.address):\(host.upstream.port)"
    }

    /// Returns whether a standby of the source can stream the WAL that this member needs, and if so creates
    /// the slot on that standby. Streaming is tested first, so that no slot is left on a standby that lacks
    /// the WAL.
    private func serves(_ host: ProbedHost, _ view: inout SourceClusterStatus) -> Bool {
        guard let own = local?.position else { return false }
        do throws(PostgresError) {
            try host.session.tryStreaming(from: own, until: .after(.milliseconds(500)))
            try prepare(try SourceClusterProbe.ask(host.upstream, from: instance), &view)
            return true
        } catch { return false }
    }

    /// Creates the slot on `host` if it is missing, and tests whether the host can stream the WAL that this
    /// member needs. The slot is missing after a failover of the source, or if the source's HA manager has
    /// dropped it. A slot that Postgres has invalidated is recreated.
    private func prepare(_ host: ProbedHost, _ view: inout SourceClusterStatus) throws(PostgresError) {
        view.hostsWithoutSlot.removeAll { $0 == host.server.host }
        let isNew = try make(on: host.session)
        guard let local, let own = local.position, local.gate == .open, !local.hasBacklog else { return }
        // Skip the test if the host has no newer WAL to send. The test would then run until its timeout,
        // which could delay a promotion.
        guard own != host.server.position else { return }
        let slot = !isNew && host.session.version.has(.invalidSlotsStayInvalid) ? name : nil
        do throws(PostgresError) {
            try host.session.tryStreaming(from: own, slot: slot, until: .after(.milliseconds(500)))
        } catch {
            // The slot is in use because the local WAL receiver has just connected, so streaming works.
            if error.state?.code == Self.isActive { return }
            guard slot != nil, error.state?.code == Self.isInvalid else { throw error }
            let session = try SourceClusterProbe.ask(host.upstream, from: instance).session
            _ = try session.command("DROP_REPLICATION_SLOT \(name)", until: deadline)
            _ = try make(on: session)
            Log.notice(
                "recreating the invalidated replication slot on the source cluster",
                [("host", "\(host.server.host)")])
        }
    }

    /// Creates the slot on the server to which `session` is connected.
    ///
    /// - Returns: False if the slot already existed.
    private func make(on session: Connection) throws(PostgresError) -> Bool {
        do {
            _ = try session.command("CREATE_REPLICATION_SLOT \(name) PHYSICAL RESERVE_WAL", until: deadline)
            return true
        } catch {
            guard error.state?.code == Self.exists else { throw error }
            return false
        }
    }

    /// Drops this cluster's slot on a standby of the source. An unused slot would retain WAL on that standby.
    /// Through `hot_standby_feedback` it would also hold back vacuum on the source's primary.
    private func drop(at host: ProbedHost, _ view: inout SourceClusterStatus) {
        guard !view.hostsWithoutSlot.contains(host.server.host) else { return }
        do throws(PostgresError) {
            // Check first whether the slot exists, because dropping a missing slot would put an error into
            // that server's log.
            var isThere = true
            if host.session.version.has(.readReplicationSlot) {
                isThere =
                    try host.session.command("READ_REPLICATION_SLOT \(name)", until: deadline).value != nil
            }
            if isThere {
                _ = try host.session.command("DROP_REPLICATION_SLOT \(name)", until: deadline)
                Log.notice(
                    "dropped this cluster's replication slot on a former primary of the source cluster",
                    [("host", "\(host.server.host)")]
                )
            }
        } catch {
            guard error.state?.code == Self.isMissing else {
                return Log.warning(
                    "this cluster's replication slot on a standby of the source cluster can't be dropped",
                    [("error", "\(error)")])
            }
        }
        view.hostsWithoutSlot.append(host.server.host)
    }
}
