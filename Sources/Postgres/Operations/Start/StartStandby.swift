internal import Platform
internal import Supervision

/// Starts Postgres as a standby that receives no WAL yet. Its walreceiver cannot connect until the
/// `FollowUpstreamOperation` operation opens the `Gate`.
struct StartStandby {
    let configuration: ManagedConfiguration

    func run(in context: OperationContext) throws {
        let instance = context.instance
        if try context.guardEndpoint.state().postmaster != nil {
            guard try Files.isPresent(instance.standbySignal) else {
                throw PostgresError.refused("starting the standby", "Postgres runs as a primary")
            }
            return
        }
        try context.requireNoOtherPostmaster("starting the standby")
        try DataDirectory.checkForStart(instance)
        if configuration.isKnownStandby, try !Files.isPresent(instance.standbySignal) {
            throw PermanentFailure(
                "standby.signal is gone from this standby's data directory, so Postgres may have run as a "
                    + "primary. Possible causes: somebody promoted Postgres by hand, or removed the file")
        }
        try context.gate.close()
        // The recorded end of the WAL is discarded, because somebody may have changed the data directory
        // while Postgres was stopped.
        try UnconnectableStandby(instance: instance).forget()
        try Files.removeDurably(instance.data("recovery.signal"))
        try Files.replaceDurably(instance.standbySignal, [])
        // The marker of adopted data can go, because the agent's state file already has all that the agent
        // needs to know about that data's history.
        try Files.removeDurably(instance.adoptedMarker)
        try PostmasterLauncher(context: context).prepareStart(configuration)
        var control = try ControlData.read(instance)
        if control.isWALMinimal, try context.wal.origin(segmentBytes: control.segmentBytes) != nil {
            control = try raiseWALLevel(of: instance)
        }
        try UnreplayedWAL(context: context, control: control).cut(past: configuration.forksToCut)
        let hidden = try context.wal.sanitize(
            for: control, limit: configuration.timeline, history: configuration.history,
            abandoned: configuration.abandonedTimelines)
        context.noteSetAside(hidden)
        if !control.wasRecovering {
            try SlotCopyLoader(context: context).adoptOwnSlots()
            LeftoverWALArchiver(context: context).noteLeftovers()
        }
        try SlotCopyLoader(context: context).prepareSlotCopies()
        try PostmasterLauncher(context: context).start(after: control)
    }

    /// Lets data whose WAL was reset start as a standby (docs/internals/wal.md: Reset WAL). Only a server
    /// that is not in recovery writes its `wal_level` to the control file, and single-user mode takes no
    /// clients. The level is `logical`, because Postgres refuses a lower one while a logical slot exists.
    private func raiseWALLevel(of instance: PostgresInstance) throws -> ControlData {
        try Files.removeDurably(instance.standbySignal)
        let run = Result {
            try TemporaryPostgresServer.runInSingleUserMode(instance, "", [("wal_level", "logical")])
        }
        try Files.replaceDurably(instance.standbySignal, [])
        guard try run.get().isSuccess else {
            throw PostgresError.refused(
                "starting Postgres after pg_resetwal", PostgresInstance.errorLines(try run.get().error))
        }
        return try ControlData.read(instance)
    }
}
