internal import Platform
internal import Supervision

/// Starts Postgres, as a primary or as a standby. The postmaster is started by the guard, the program that is
/// the parent process of Postgres.
struct PostmasterLauncher {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// How long a start waits for Postgres to accept sessions. If Postgres is still in recovery after this
    /// time, the start counts as successful, and `PostgresPoller` reports the further progress.
    private static let startTimeout = Duration.seconds(3)
    private static let refusalPause = Duration.milliseconds(100)

    func prepareStart(_ configuration: ManagedConfiguration) throws {
        try settleFiles()
        try TLSInstaller(context: context).prepareStart(configuration)
        _ = try context.settings.write(configuration)
        let removed = try context.settings.cleanAutomaticFile {
            context.settings.manages($0, under: configuration)
        }
        if !removed.isEmpty { SettingsReload(context: context).noteRemoved(removed) }
        if !Files.isDirectory(instance.socketDirectory) { try Files.makeDirectory(instance.socketDirectory) }
    }

    /// Restarts a standby that was just stopped, without rewriting its settings.
    func startAgain() throws { try start(after: try ControlData.read(instance)) }

    /// Starts Postgres with the current cluster-wide settings. If that fails, and Postgres has never run with
    /// these settings, the method retries with the last cluster-wide settings that worked.
    ///
    /// - Parameter control: the control data of a standby, which gives the minimum values of settings such as
    ///   `max_connections`. It is nil for a primary.
    func start(after control: ControlData?) throws {
        let shared = ClusterSettingsFile(instance: instance)
        try shared.forgetRefusal()
        let isUp: Bool
        do { isUp = try launch(after: control) } catch {
            guard try shared.isUnproven() else { throw error }
            let unproven = try shared.revertToProvenValues()
            isUp = try launch(after: control)
            let reason = (error as? PostgresError)?.message ?? "\(error)"
            try shared.noteRefusal(of: unproven, needingRestart: isUp ? try restartSettings() : nil, reason)
        }
        if isUp { try shared.prove() }
    }

    /// Returns the names of all settings that only a restart of Postgres can change.
    private func restartSettings() throws -> [String] {
        let question = "select lower(name) from pg_settings where context = 'postmaster'"
        return try context.openSession().query(question, until: context.deadline).firstColumn
    }

    /// Starts the postmaster and waits up to `startTimeout`. Throws with the reason if Postgres exits.
    ///
    /// - Returns: whether Postgres accepts sessions already.
    private func launch(after control: ControlData?) throws -> Bool {
        let overrides = try StartSettings(context: context).overrides(standbyAfter: control)
        let arguments = try context.settings.arguments + ManagedSettings.asArguments(overrides)
        let isCrashing = context.verified.noteStart(after: try context.guardEndpoint.state().exit)
        if isCrashing, control != nil,
            let message = try TrialStart(context: context).trialStart(arguments, standby: true)
        {
            throw PostgresError.refused("starting Postgres", "Postgres keeps exiting: \(message)")
        }
        let state = try context.guardEndpoint.start(
            standby: control != nil, arguments, context.gate.environment)
        guard let pid = state.postmaster else {
            throw PostgresError.refused(
                "starting Postgres",
                "no postmaster is running after the guard process was asked to start Postgres")
        }
        let deadline = Deadline.after(Self.startTimeout)
        while !deadline.isPast, !context.cancellation.isCancelled {
            guard let entry = ProcessTable.entry(pid), entry.state != "Z" else { break }
            // A connection is tried only once `postmaster.pid` shows that Postgres is ready, because Postgres
            // forks a process even for a connection that it refuses.
            let file = PostmasterFile(in: instance.dataDirectory)
            let isReady = file?.pid == pid && file?.isReady == true
            if isReady, context.acceptsSessions() { return true }
            Deadline.pause(isReady ? Self.refusalPause : OperationContext.startPollInterval.lowerBound)
        }
        // The process table is checked as well as the guard, because the guard may not have reaped a dead
        // postmaster yet.
        let isDead = ProcessTable.entry(pid).map { $0.state == "Z" } ?? true
        if try isDead || context.guardEndpoint.state().postmaster == nil {
            try context.guardEndpoint.awaitDeath(within: Shutdown.killTimeout)
            throw try TrialStart(context: context).startFailure(arguments, standby: control != nil)
        }
        return false
    }

    /// Prepares the files for a start: terminates leftover archive workers, moves the WAL to `wal_directory`,
    /// and removes the temporary directory of a rewind.
    private func settleFiles() throws {
        try instance.endArchiveWorkers()
        if let message = try WALStorage(instance: instance).settle() { context.note(message) }
        try RewindTarget(instance: instance).remove()
    }
}
