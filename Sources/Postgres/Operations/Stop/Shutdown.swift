internal import Consensus
internal import Platform

/// Stops Postgres with a fast shutdown and a timeout (docs/internals/switchover.md: Stopping). The guard,
/// which is the parent process of Postgres, performs the shutdown and kills Postgres when the timeout
/// expires.
struct Shutdown {
    let context: OperationContext

    /// The shutdown timeout for a standby that is restarted immediately.
    static let restartTimeout = Duration.seconds(10)
    /// How long to wait, after the shutdown timeout has expired, for the guard to kill Postgres.
    static let killTimeout = Duration.seconds(5)

    /// The longest shutdown timeout that the guard accepts. The guard still kills a primary whose lease
    /// expires before this timeout.
    private static let longestBound = Duration.seconds(86_400)

    /// Shuts Postgres down, waits until its processes have exited, and closes the `Gate`, so that no
    /// walreceiver can connect after the next start. See also `PostgresOrder.stop`.
    ///
    /// - Parameter bound: the time after which Postgres is killed.
    /// - Parameter standbys: the application names of the standbys that the shutdown does not wait for.
    /// - Parameter isPatient: whether `bound` starts again each time the shutdown checkpoint makes progress.
    func stop(_ bound: Duration, leavingBehind standbys: [String] = [], isPatient: Bool = false) throws {
        if let pid = try context.guardEndpoint.state().postmaster {
            let milliseconds = UInt32(clamping: max(0, bound.milliseconds))
            let dispensable = walsenders(to: standbys)
            // The status query records it if an operator has just paused replay. Postgres forgets the pause
            // when it stops, and the periodic poll may not have seen the pause yet.
            if Files.exists(context.instance.standbySignal) { _ = context.statusQuery.look() }
            let checkpointer = isPatient ? try Postmaster(context.instance, pid: pid)?.checkpointer() : nil
            var end = Deadline.after(bound)
            let granted = checkpointer == nil ? milliseconds : UInt32(Self.longestBound.milliseconds)
            _ = try context.guardEndpoint.ask(.stop(.fast, boundMilliseconds: granted))
            var stragglers = ShutdownBlockerTerminator(
                instance: context.instance, postmaster: pid, dispensable: dispensable)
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

    /// Returns the walsender processes of the standbys with the application names `names`. The result is
    /// empty if Postgres does not answer, and the shutdown then waits for every standby.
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
        // Clients are already waiting, so the existing session is tried first to save the time of a login. A
        // new session is opened only if the query fails, for example because the session was terminated.
        if let rows = try? context.statusQuery.connected(until: limit).query(question, until: limit) {
            return rows
        }
        context.statusQuery.disconnect()
        return try context.statusQuery.connected(until: limit).query(question, until: limit)
    }

    /// Waits until Postgres has exited, and terminates processes that delay the shutdown needlessly. When the
    /// deadline passes, the guard is told to kill Postgres.
    ///
    /// - Parameter postpone: a closure that is called periodically and returns the deadline, which it may
    ///   extend.
    private func awaitEnd(
        hurrying stragglers: inout ShutdownBlockerTerminator, until first: Deadline, postpone: () -> Deadline
    ) throws {
        var (end, nextLook) = (first, Deadline.after(ShutdownBlockerTerminator.gracePeriod))
        let postmaster = try ProcessTable.entry(stragglers.postmaster).flatMap { try ProcessHandle($0) }
        while try context.guardEndpoint.state().postmaster != nil {
            if end.isPast { _ = try context.guardEndpoint.ask(.stop(.fast, boundMilliseconds: 0)) }
            guard !(end + Self.killTimeout).isPast else {
                throw PostgresError(
                    .timedOut, "stopping Postgres",
                    "some Postgres processes can't be killed: check the disk and dmesg")
            }
            stragglers.terminateDispensableWalsenders()
            if nextLook.isPast {
                for text in stragglers.hurry() { context.note(text) }
                (end, nextLook) = (postpone(), Deadline.after(ShutdownBlockerTerminator.interval))
            }
            // This waits on the postmaster's process while it lives. Afterwards the guard only has to reap
            // the remaining children, so the loop polls every 2 ms.
            if postmaster?.waitUntilGone(until: .after(ShutdownBlockerTerminator.glance / 4)) != false {
                Deadline.pause(.milliseconds(2))
            }
        }
    }
}
