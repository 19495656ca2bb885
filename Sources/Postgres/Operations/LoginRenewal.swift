internal import Supervision
internal import Synchronization

/// Brings a new password, or new keys, to an operation that runs already. A clone takes hours, and opens
/// connections until its end.
final class LoginRenewal: Sendable {
    private let newest = Mutex<MemberLogin?>(nil)

    func renew(_ login: MemberLogin) { newest.withLock { $0 = login } }

    /// The source of the order, with the login for a connection that begins now.
    func current(_ source: Upstream, from instance: PostgresInstance) -> Upstream {
        guard let login = newest.withLock({ $0 }) else { return source }
        return SourcePassword(instance: instance).settled(source.with(login))
    }
}
