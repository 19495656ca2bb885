internal import Glibc
internal import Platform
internal import Supervision

/// Stops a standby from receiving WAL, and waits until the end of its WAL is known and can no longer move
/// (protocol: Freeze). A failover freezes the standbys so that it can compare their positions.
struct FreezeStandbyOperation {
    func run(in context: OperationContext) throws {
        // If the walreceiver's service file is already gone (the gate is shut), the standby receives no WAL
        // anyway. The purpose of this freeze is then to terminate sessions that block replay.
        let wasShut = context.gate.isShut
        try context.gate.shut()
        if try context.guardEndpoint.state().postmaster == nil { return try context.gate.closeSettings() }
        let standby = RunningStandby(context: context)
        let postmaster = try standby.standbyPostmaster("freezing")
        if context.statusQuery.look()?.state == .starting { return try readWALEnd(in: context) }
        try postmaster.endWALReceivers {
            try context.gate.closeSettings()
            try postmaster.signal(SIGHUP)
        }
        let began = BootClock.now()
        let deadline = Deadline.after(RunningStandby.settleTimeout)
        var nextSweep = BootClock.now()
        while !deadline.isPast, postmaster.isRunning {
            let report = context.statusQuery.look()
            if report?.finalWALPosition != nil, !(wasShut && report?.isReplayHeldUp == true) { return }
            try standby.unblockReplay(report, &nextSweep)
            Deadline.pause(
                Deadline.growingPollInterval(since: began, within: OperationContext.startPollInterval))
        }
    }

    /// Finds the end of the WAL of a standby that refuses connections and so cannot be queried. The method
    /// stops Postgres, reads the position from the control file, and starts Postgres again.
    private func readWALEnd(in context: OperationContext) throws {
        try Shutdown(context: context).stop(Shutdown.restartTimeout)
        let found = Result { try UnconnectableStandby(instance: context.instance).note(context.cancellation) }
        try PostmasterLauncher(context: context).startAgain()
        let end = try found.get()
        context.note("this standby refuses connections until it receives more WAL; its WAL ends at \(end)")
    }
}
