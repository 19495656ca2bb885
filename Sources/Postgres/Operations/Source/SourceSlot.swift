internal import Platform
internal import Supervision

/// Keeps a standby cluster's slot on the host of the source that it needs, and on no other
/// (docs/internals/standby-clusters.md: The slot).
struct SourceSlot {
    typealias Answer = SurveySource.Answer

    let instance: PostgresInstance
    /// Nil unless the local Postgres is a standby.
    let local: PostgresReport?
    let best: Answer
    /// The source's other standbys, the one with the most WAL first.
    let others: [Answer]

    private static let (exists, isMissing, isActive, isInvalid) = ("42710", "42704", "55006", "55000")
    private static let walIsRemoved = "58P01"

    private var name: String { best.upstream.slot }
    private var deadline: Deadline { .after(.seconds(3)) }

    func tend(_ view: inout SourceView) {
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

    private func feeds(_ host: Answer) -> Bool {
        local?.streaming == true && local?.streamingFrom == "\(host.upstream.address):\(host.upstream.port)"
    }

    /// A standby that lacks the WAL too must not be given a slot.
    private func serves(_ host: Answer, _ view: inout SourceView) -> Bool {
        guard let own = local?.position else { return false }
        do throws(PostgresError) {
            try host.session.tryStreaming(from: own, until: .after(.milliseconds(500)))
            try prepare(try SurveySource.ask(host.upstream, from: instance), &view)
            return true
        } catch { return false }
    }

    /// Makes the slot, which a new primary lacks and a manager may have dropped, and tries to stream.
    private func prepare(_ host: Answer, _ view: inout SourceView) throws(PostgresError) {
        view.hostsWithoutSlot.removeAll { $0 == host.server.host }
        let isNew = try make(on: host.session)
        guard let local, let own = local.position, local.gate == .open, !local.hasBacklog else { return }
        // With nothing to send the trial would take its whole time, for which a promotion may wait.
        guard own != host.server.position else { return }
        let slot = !isNew && host.session.version.has(.invalidSlotsStayInvalid) ? name : nil
        do throws(PostgresError) {
            try host.session.tryStreaming(from: own, slot: slot, until: .after(.milliseconds(500)))
        } catch {
            // The local WAL receiver has just come to use the slot.
            if error.state?.code == Self.isActive { return }
            guard slot != nil, error.state?.code == Self.isInvalid else { throw error }
            let session = try SurveySource.ask(host.upstream, from: instance).session
            _ = try session.command("DROP_REPLICATION_SLOT \(name)", until: deadline)
            _ = try make(on: session)
            Log.notice(
                "recreating the invalidated replication slot on the source cluster",
                [("host", "\(host.server.host)")])
        }
    }

    /// - Returns: false if it was there.
    private func make(on session: Connection) throws(PostgresError) -> Bool {
        do {
            _ = try session.command("CREATE_REPLICATION_SLOT \(name) PHYSICAL RESERVE_WAL", until: deadline)
            return true
        } catch {
            guard error.state?.code == Self.exists else { throw error }
            return false
        }
    }

    /// A slot that is left behind holds WAL there, and by feedback the vacuum of the source's primary.
    private func drop(at host: Answer, _ view: inout SourceView) {
        guard !view.hostsWithoutSlot.contains(host.server.host) else { return }
        do throws(PostgresError) {
            // Asking first keeps an error out of that server's log.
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
