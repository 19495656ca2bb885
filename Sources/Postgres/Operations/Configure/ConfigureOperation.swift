internal import Glibc
internal import Platform
internal import Supervision

/// Applies the configuration that the cluster has agreed on to the running Postgres: settings, TLS files,
/// access rules, roles and replication slots. The settings come first, because clients are waiting for them
/// to take effect.
struct ConfigureOperation {
    let configuration: ManagedConfiguration

    func run(in context: OperationContext) throws -> PostgresOutcome.Result {
        let session = try openFirstSession(in: context)
        try ClusterSettingsFile(instance: context.instance).proveIfRead()
        let inRecovery = try session.query("select pg_is_in_recovery()", until: context.deadline).value == "t"
        guard inRecovery != configuration.isPrimary else {
            throw PostgresError.refused(
                "configuring Postgres",
                "Postgres runs as a \(inRecovery ? "standby" : "primary"), but the cluster expects this "
                    + "member to be a \(inRecovery ? "primary" : "standby")"
            )
        }
        let tls = TLSInstaller(context: context)
        // Commits may be blocked until the other settings are applied. So an error in installing the TLS
        // files is thrown only after those settings have been applied.
        let installed = Result { try tls.install(configuration, by: session) }
        let result = try reconcile(session, in: context)
        try installed.get()
        try tls.awaitLoad()
        return result
    }

    private func reconcile(_ session: Connection, in context: OperationContext) throws
        -> PostgresOutcome.Result
    {
        if configuration.isPrimary {
            let lsn = try SyncCommitEnforcer(context: context).reconcilePrimary(configuration, session)
            try AccessFileGenerator.finish(configuration, in: context)
            try RoleReconciler(context: context).reconcileRoles(session, configuration)
            try PhysicalSlots(context: context).endStreamsOfFormerCopies(session, configuration)
            tryToReconcileSlots(session, configuration.slots, in: context)
            try SlotCopies(context: context).releaseSlotCopies(session)
            attempt(orWarn: "the SQL functions for applications (schema matriarch) can't be created") {
                try ApplicationFunctions(session: session, deadline: context.deadline)
                    .createIfFirst(on: context.instance)
            }
            do { try ReadOnlyMode(context: context, session: session).reconcile(configuration) } catch {
                // This error is only reported. Changing the operator's role can block on a lock, and reads
                // and failovers must not wait for that lock.
                let direction = configuration.isReadOnly ? "on" : "off"
                let effect = configuration.isReadOnly ? "able to write" : "read-only"
                context.note(
                    "the agent could not finish turning \(direction) the read-only mode for a nearly full "
                        + "disk (disk_read_only_at), so some roles or sessions may still be \(effect). "
                        + "Error: \(error)")
            }
            return .secured(at: lsn)
        }
        try reconcileStandby(session, in: context)
        try AccessFileGenerator.finish(configuration, in: context)
        tryToReconcileSlots(session, configuration.slots, in: context)
        let kept = try ReplicationPasswordState(configuration.credentials, session, until: context.deadline)
        if !context.verified.holds(kept) {
            // Test the replication password now, while no client is waiting, so that a promotion can skip the
            // test. A wrong password is left alone, because only the primary can change it.
            let isAccepted = RoleReconciler(context: context).acceptsReplicationPassword(
                configuration.credentials)
            if isAccepted == true { context.verified.note(kept) }
        }
        return .done
    }

    /// Opens the session that the operation uses.
    ///
    /// The cluster settings that Postgres has loaded may prevent all logins. So if the login fails, this
    /// function writes the current settings and reloads Postgres with SIGHUP, which needs no session. It
    /// still throws the error, but the next attempt can then log in.
    private func openFirstSession(in context: OperationContext) throws -> Connection {
        do { return try RoleReconciler(context: context).openRepairSession(configuration.credentials) } catch
        {
            let shared = ClusterSettingsFile(instance: context.instance)
            guard let postmaster = Postmaster.find(context.instance) else { throw error }
            let isShort = (error as? PostgresError)?.shortage != nil
            let changes = [
                try shared.write(configuration.settings), try isShort && releaseCommits(in: context),
            ]
            if changes.contains(true) { try postmaster.signal(SIGHUP) }
            throw error
        }
    }

    /// Writes the settings of a primary whose commits are no longer to wait for any standby, and returns
    /// whether they have changed. The open sessions of a primary that can't fork would otherwise stay
    /// blocked.
    ///
    /// Only this change may be made without a session. Any other value of `synchronous_standby_names` must be
    /// proven to be in force.
    private func releaseCommits(in context: OperationContext) throws -> Bool {
        guard configuration.isPrimary, configuration.synchronousStandbys == .none,
            !Files.exists(context.instance.standbySignal)
        else { return false }
        let written = try context.settings.commitLevel
        let level = [CommitLevel.on, .remoteApply, .rising].first { $0.rawValue == written } ?? .asFilesSay
        return try context.settings.write(configuration, level)
    }

    /// Creates and drops the other members' physical slots. A failure is only logged, so that clients do not
    /// wait for slots. The periodic job `MaintainSlots` creates any slot that is still missing.
    private func tryToReconcileSlots(_ session: Connection, _ wanted: [String], in context: OperationContext)
    {
        attempt(
            orWarn:
                "the members' replication slots could not be updated, so one may be missing until the next "
                + "try"
        ) {
            try PhysicalSlots(context: context).reconcileSlots(session, wanted)
        }
    }

    /// Runs a step whose failure must not delay clients, and logs the message `lack` if the step fails. A
    /// lost or terminated session is logged as information instead of a warning, because a planned stop of
    /// Postgres causes that error.
    private func attempt(orWarn lack: String, _ step: () throws -> Void) {
        do { try step() } catch {
            let isEnded = (error as? PostgresError).map { $0.kind == .lost || $0.state?.code == "57P01" }
            (isEnded == true ? Log.info : Log.warning)(lack, [("error", "\(error)")])
        }
    }

    private func reconcileStandby(_ session: Connection, in context: OperationContext) throws {
        let syncStandbys = ManagedSettings.syncStandbys(configuration.synchronousStandbys)
        let before = try SyncStandbysInForce(session, until: context.deadline)
        let reload = SettingsReload(context: context)
        let reset = try reload.resetAutomaticSettings(session, configuration)
        if try context.settings.write(configuration) || reset || before.syncStandbys != syncStandbys {
            _ = try session.query("select pg_reload_conf()", until: context.deadline)
        }
        try reload.checkFiles(try reload.awaitSyncStandbys(syncStandbys))
    }
}
