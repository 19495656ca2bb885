/// Two counters, which increase with the commands `secret rotate` and `password rotate operator`. An operator
/// runs both commands to lock someone out, so the proxy does not move a session to a new primary if it began
/// before both rotations.
public struct CredentialRotationCounts: Hashable, Sendable {
    private let secret: Int
    private let password: Int

    public init(secret: Int = 0, password: Int = 0) { (self.secret, self.password) = (secret, password) }

    init(text: String?) {
        let numbers = (text ?? "").split(separator: ",").compactMap { Int($0) }
        self.init(secret: numbers.first ?? 0, password: numbers.last ?? 0)
    }

    var text: String { "\(secret),\(password)" }

    func haveBothGrown(since earlier: CredentialRotationCounts) -> Bool {
        secret > earlier.secret && password > earlier.password
    }
}
