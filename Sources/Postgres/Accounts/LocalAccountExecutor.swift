public import Supervision

/// Executes one `AccountRequest` on the local Postgres, connected as the agent's role over the Unix socket.
///
/// The class is `@unchecked Sendable` because an instance is created on the agent's control thread, and is
/// then used by only one worker thread at a time.
public final class LocalAccountExecutor: @unchecked Sendable {
    private let instance: PostgresInstance
    private let cluster: AccountManager.ClusterAccountSettings
    private var accounts: AccountManager?

    public init(_ instance: PostgresInstance, _ credentials: Credentials, isolatesApplications: Bool) {
        self.instance = instance
        cluster = AccountManager.ClusterAccountSettings(
            credentials: credentials, isolatesApplications: isolatesApplications)
    }

    /// Opens the session that `perform` uses.
    ///
    /// - Returns: The connection error, or nil if the session is open.
    public func connect() -> PostgresError? {
        do {
            accounts = try AccountManager(
                instance.localParameters, neededRoles: Set(cluster.credentials.roles),
                loginTime: .seconds(10),
                cluster: cluster)
            return nil
        } catch { return error }
    }

    /// Executes `request` in the session that `connect` opened, and then closes that session.
    public func perform(_ request: AccountRequest) -> AccountOutcome {
        guard let accounts = accounts.take() else {
            return AccountOutcome(PostgresError(.lost, "connecting"))
        }
        do { return try accounts.perform(request) } catch { return AccountOutcome(error) }
    }
}
