internal import Supervision
internal import Synchronization

/// Passes a changed replication password, or changed TLS keys, to an operation that is already running. A
/// clone can take hours, and opens new connections until it ends.
final class RenewableCredentials: Sendable {
    private let newest = Mutex<MemberLogin?>(nil)

    func renew(_ login: MemberLogin) { newest.withLock { $0 = login } }

    /// Returns `source` with the credentials that a new connection must use now. `source` is returned
    /// unchanged if the credentials have not changed since the operation began.
    func current(_ source: Upstream, from instance: PostgresInstance) -> Upstream {
        guard let login = newest.withLock({ $0 }) else { return source }
        return UpstreamPasswordProbe(instance: instance).settled(source.with(login))
    }
}
