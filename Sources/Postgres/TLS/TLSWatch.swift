internal import Platform
internal import Supervision

/// Notices for the status query that the TLS files must be installed again: the certificate is due for
/// renewal, or the operator has changed TLS settings or files and reloaded.
struct TLSWatch {
    private let instance: PostgresInstance
    private let files: TLSFiles
    private var read: (stamp: Files.Stamp, state: TLSFiles.State?)?
    /// The load of the settings at which the files were found as planned.
    private var soundAt: String?

    init(_ instance: PostgresInstance) { (self.instance, files) = (instance, TLSFiles(instance)) }

    /// Nil while `tls` is off here.
    mutating func state() -> TLSFiles.State? {
        guard let stamp = Files.stamp(files.settings) else { return nil }
        if read?.stamp != stamp { read = (stamp, files.state) }
        return read?.state
    }

    /// Whether a connection, as the walreceiver shows it, was made by today's settings.
    mutating func isFollowed(by conninfo: String) -> Bool {
        ClientTLS.Kind(of: conninfo) == ClientTLS.Kind(at: state()?.stage ?? .off, instance.replicationTLS)
    }

    /// - Parameter loaded: when Postgres last loaded its settings.
    mutating func hasDrifted(loaded: String?) -> Bool {
        guard let state = state() else { return false }
        if state.period != TLSFiles.period { return true }
        if loaded != nil, loaded == soundAt { return false }
        // Configuring again would not help where no plan can be made; `doctor` reports that.
        let plan = try? TLSPlan(state.stage, OperatorTLS(instance), instance, isRunning: true)
        if plan?.isInstalled == false { return true }
        soundAt = loaded
        return false
    }
}
