internal import Consensus
internal import Platform

/// A fast shutdown within a time bound (docs/internals/switchover.md: Stopping).
struct Shutdown {
    let context: OperationContext

    /// The bound for stopping a standby that is started again at once.
    static let restartTimeout = Duration.seconds(10)
    /// The time that the guard needs to kill Postgres after the bound.
    static let killTimeout = Duration.seconds(5)

    /// The longest bound that the guard takes. It keeps to the lease all the same.
    private static let longestBound = Duration.seconds(86_400)

    /// See `PostgresOrder.stop`.
    func stop(_ bound: Duration, leavingBehind standbys: [String] = [], isPatient: Bool = false) throws {
        if let pid = try context.guardEndpoint.state().postmaster {
            let milliseconds = UInt32(clamping: max(0, bound.milliseconds))
            let dispensable = walsenders(to: standbys)
            // This marks a pause of replay that the poller has not seen yet.
            if Files.exists(context.instance.standbySignal) { _ = context.statusQuery.look() }
            let checkpointer = isPatient ? try Postmaster(context.instance, pid: pid)?.checkpointer() : nil
            var end = Deadline.after(bound)
            let granted = checkpointer == nil ? milliseconds : UInt32(Self.longestBound.milliseconds)
            _ = try context.guardEndpoint.ask(.stop(.fast, boundMilliseconds: granted))
            var stragglers = Stragglers(instance: context.instance, postmaster: pid, dispensable: dispensable)
            var progress = checkpointer?.progress
            let before = checkpointer?.writtenBytes ?? 0
            try awaitEnd(hurrying: &stragglers, until: end) {
                guard let checkpointer, let written = checkpointer.writtenBytes, !end.isPast,
                    exchange(&progress, with: checkpointer.progress) != progress
                else { return end }
                context.tell(
                    .progress(
                        "the shutdown checkpoint has written \((max(written, before) - before).byteSize)"))
                end = Deadline.after(bound)
                return end
            }
            if end.isPast, !stragglers.left.isEmpty {
                let names = stragglers.left.joined(separator: ", ")
                context.note(
                    "Postgres did not stop within \(milliseconds) ms and was killed; processes "
                        + "still running were: \(names)"
                )
            }
        }
        try context.gate.close()
    }

    /// Returns no walsender when Postgres does not answer. The stop then waits for every standby.
    private func walsenders(to names: [String]) -> [ProcessTable.Entry] {
        if names.isEmpty { return [] }
        let limit = Deadline.after(.seconds(1))
        do {
            let rows = try replicas(until: limit)
            let pids = rows.cells.filter { names.contains($0[1] ?? "") }.compactMap { $0[0] }
            return pids.compactMap { Int32($0) }.compactMap { ProcessTable.entry($0) }
        } catch {
            Log.warning(
                "the walsenders could not be listed, so the shutdown will wait for every connected standby",
                [("error", "\(error)")])
            return []
        }
    }

    private func replicas(until limit: Deadline) throws(PostgresError) -> Connection.Rows {
        let question = "select pid, application_name from pg_stat_replication"
        // Clients are waiting already. The open session spares them a login, unless somebody has ended it.
        if let rows = try? context.statusQuery.connected(until: limit).query(question, until: limit) {
            return rows
        }
        context.statusQuery.disconnect()
        return try context.statusQuery.connected(until: limit).query(question, until: limit)
    }

    /// - Parameter postpone: is asked now and then for a later end.
    private func awaitEnd(
        hurrying stragglers: inout Stragglers, until first: Deadline, postpone: () -> Deadline
    ) throws {
        var (end, nextLook) = (first, Deadline.after(Stragglers.gracePeriod))
        let postmaster = try ProcessTable.entry(stragglers.postmaster).flatMap { try ProcessHandle($0) }
        while try context.guardEndpoint.state().postmaster != nil {
            if end.isPast { _ = try context.guardEndpoint.ask(.stop(.fast, boundMilliseconds: 0)) }
            guard !(end + Self.killTimeout).isPast else {
                throw PostgresError(
                    .timedOut, "stopping Postgres",
                    "some Postgres processes can't be killed: check the disk and dmesg")
            }
            stragglers.leaveBehind()
            if nextLook.isPast {
                for text in stragglers.hurry() { context.note(text) }
                (end, nextLook) = (postpone(), Deadline.after(Stragglers.interval))
            }
            // Once the postmaster has ended, the guard only has to collect its children.
            if postmaster?.waitUntilGone(until: .after(Stragglers.glance / 4)) != false {
                Deadline.pause(.milliseconds(2))
            }
        }
    }
}
