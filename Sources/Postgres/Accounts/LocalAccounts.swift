public import Supervision

/// Carries one request out on the local Postgres, as the agent's role over the unix socket.
///
/// `@unchecked Sendable`: it is made on the control thread, and then used by one worker thread at a time.
public final class LocalAccounts: @unchecked Sendable {
    private let instance: PostgresInstance
    private let cluster: Accounts.Cluster
    private var accounts: Accounts?

    public init(_ instance: PostgresInstance, _ credentials: Credentials, isolatesApplications: Bool) {
        self.instance = instance
        cluster = Accounts.Cluster(credentials: credentials, isolatesApplications: isolatesApplications)
    }

    /// - Returns: why there is no session; nil when there is one.
    public func connect() -> PostgresError? {
        do {
            accounts = try Accounts(
                instance.localParameters, neededRoles: Set(cluster.credentials.roles),
                loginTime: .seconds(10),
                cluster: cluster)
            return nil
        } catch { return error }
    }

    /// Ends the session afterwards.
    public func perform(_ request: AccountRequest) -> AccountOutcome {
        guard let accounts = accounts.take() else {
            return AccountOutcome(PostgresError(.lost, "connecting"))
        }
        do { return try accounts.perform(request) } catch { return AccountOutcome(error) }
    }
}
