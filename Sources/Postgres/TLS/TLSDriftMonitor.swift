internal import Platform
internal import Supervision

/// Detects, as part of the agent's periodic status query, that the TLS files for Postgres must be installed
/// again. That is needed when the built-in certificate is due for renewal, or when the operator has changed
/// TLS settings or files and reloaded Postgres.
struct TLSDriftMonitor {
    private let instance: PostgresInstance
    private let files: TLSFiles
    private var read: (stamp: Files.FileVersionStamp, state: TLSFiles.State?)?
    /// Postgres's configuration load time at the last check that found the TLS files up to date. The check is
    /// not repeated until Postgres reloads.
    private var verifiedAtConfigLoadTime: String?

    init(_ instance: PostgresInstance) { (self.instance, files) = (instance, TLSFiles(instance)) }

    /// Returns the state that is recorded in the TLS settings file, which is read again only if it has
    /// changed. Returns nil while the setting `tls` is off on this member.
    mutating func state() -> TLSFiles.State? {
        guard let stamp = Files.stamp(files.settings) else { return nil }
        if read?.stamp != stamp { read = (stamp, files.state) }
        return read?.state
    }

    /// Whether the walreceiver's connection string `conninfo` uses the kind of TLS authentication that the
    /// current settings call for.
    mutating func matchesCurrentSettings(by conninfo: String) -> Bool {
        ReplicationClientTLS.Kind(of: conninfo)
            == ReplicationClientTLS.Kind(at: state()?.stage ?? .off, instance.replicationTLS)
    }

    /// Whether the TLS files must be installed again.
    ///
    /// - Parameter loaded: The time at which Postgres last loaded its configuration.
    mutating func hasDrifted(loaded: String?) -> Bool {
        guard let state = state() else { return false }
        if state.period != TLSFiles.period { return true }
        if loaded != nil, loaded == verifiedAtConfigLoadTime { return false }
        // A failure to compute the plan does not count as drift, because configuring Postgres again would
        // fail in the same way. `matriarch doctor` reports that failure.
        let plan = try? TLSPlan(state.stage, OperatorTLSSettings(instance), instance, isRunning: true)
        if plan?.isInstalled == false { return true }
        verifiedAtConfigLoadTime = loaded
        return false
    }
}
