internal import Platform
internal import Supervision

/// Starts Postgres as the primary. The guard, which is the parent process of Postgres, must already be armed:
/// it must have the time-limited permission (the lease) to run a primary.
struct StartPrimary {
    let configuration: ManagedConfiguration

    func run(in context: OperationContext) throws {
        let instance = context.instance
        let state = try context.guardEndpoint.state()
        if state.postmaster != nil {
            guard try !Files.isPresent(instance.standbySignal) else {
                throw PostgresError.refused("starting the primary", "Postgres runs as a standby")
            }
            return
        }
        guard state.epoch != nil else {
            throw PostgresError.refused(
                "this member must not run a primary yet",
                "it has no lease (the time-limited permission that a majority of the voters gives to "
                    + "the leader)")
        }
        try context.requireNoOtherPostmaster("starting the primary")
        try DataDirectory.checkForStart(instance)
        if !configuration.slots.isEmpty { try checkWAL(in: context) }
        try context.gate.close()
        try UnconnectableStandby(instance: instance).forget()
        try PostmasterLauncher(context: context).prepareStart(configuration)
        for name in ["standby.signal", "recovery.signal"] { try Files.removeDurably(instance.data(name)) }
        // The saved access rules of an adopted data directory are removed now. Other members may clone this
        // primary once it runs, and the clones must not contain those files.
        for path in PostgresInstance.adoptedAccessFiles(in: instance.dataDirectory)
        where try Files.isPresent(path) {
            try Files.removeDurably(path)
        }
        try Files.removeDurably(instance.adoptedMarker)
        try PostmasterLauncher(context: context).start(after: nil)
        // The data now belongs to the cluster. With the marker, a later bootstrap would take the data for the
        // leftover of a failed attempt.
        try Files.removeDurably(instance.bootstrapMarker)
    }

    /// Throws if crash recovery would take a damaged record for the end of the WAL. Postgres would then drop
    /// the later commits, which the standbys have, and write other WAL in their place.
    private func checkWAL(in context: OperationContext) throws {
        let control = try ControlData.read(context.instance)
        guard control.state != .shutDown,
            let damage = try context.wal.unreplayable(
                after: control, knownToReach: configuration.knownWALEnd, cancellation: context.cancellation)
        else { return }
        throw PermanentFailure("\(damage)")
    }
}
