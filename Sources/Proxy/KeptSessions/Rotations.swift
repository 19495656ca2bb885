/// Two numbers that grow with `secret rotate` and with `password rotate operator`. An operator runs both to
/// shut somebody out, so a session that is older than both does not move.
public struct Rotations: Hashable, Sendable {
    private let secret: Int
    private let password: Int

    public init(secret: Int = 0, password: Int = 0) { (self.secret, self.password) = (secret, password) }

    init(text: String?) {
        let numbers = (text ?? "").split(separator: ",").compactMap { Int($0) }
        self.init(secret: numbers.first ?? 0, password: numbers.last ?? 0)
    }

    var text: String { "\(secret),\(password)" }

    func haveBothGrown(since earlier: Rotations) -> Bool {
        secret > earlier.secret && password > earlier.password
    }
}
