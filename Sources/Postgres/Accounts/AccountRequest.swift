/// A command that lists or changes roles or databases, in the form in which the command line sends it to the
/// primary's agent.
public struct AccountRequest: Hashable, Codable, Sendable {
    public enum Action: String, Hashable, Codable, Sendable {
        case listUsers = "listUsers"
        case createUser = "createUser"
        case dropUser = "dropUser"
        case listDatabases = "listDatabases"
        case createDatabase = "createDatabase"
        case dropDatabase = "dropDatabase"
        case attach = "attach"
        case detach = "detach"
        /// Terminates a role's sessions on a standby, after `dropUser` or `detach` has run on the primary.
        /// For this action, `name` holds the `roleID` from the `AccountOutcome` of that earlier command.
        case endSessions = "endSessions"
    }

    public var action: Action
    public var name: String
    public var password: String?
    public var owner: String?
    public var isSuperuser = false
    public var isForced = false

    public init(_ action: Action, _ name: String = "") { (self.action, self.name) = (action, name) }
}

/// The result of an `AccountRequest`.
public struct AccountOutcome: Hashable, Codable, Sendable {
    /// One row of a listing: either a user with the databases that the user may connect to, or a database
    /// with the users that may connect to it.
    struct Entry: Hashable, Codable, Sendable {
        var name: String
        var related: [String]
        var isSuperuser: Bool?
        var owner: String?
        var bytes: Int64?
        var size: String?
    }

    /// A `PostgresError` in a form that can be encoded as JSON.
    struct Failure: Hashable, Codable, Sendable {
        /// The SQLSTATE if the server reported the error, and otherwise one of the keys of `kinds`.
        var kind: String
        var doing: String
        var message: String
    }

    private static let kinds: [String: PostgresError.Kind] = [
        "unreachable": .unreachable, "lost": .lost, "timedOut": .timedOut, "refused": .refused,
        "cancelled": .cancelled,
    ]

    var entries: [Entry] = []
    /// The new password of the app's role. It is set only by the action `attach`.
    public internal(set) var password: String?
    /// The OID of the role that `dropUser` or `detach` has locked out, with which standbys can find the
    /// role's remaining sessions. It is nil for other actions.
    public internal(set) var roleID: String?
    var failure: Failure?

    init() {}

    init(_ error: PostgresError) {
        let kind = error.state?.code ?? Self.kinds.first { $0.value == error.kind }?.key ?? "refused"
        failure = Failure(kind: kind, doing: error.doing, message: error.message)
    }

    public var error: PostgresError? {
        failure.map { PostgresError(Self.kinds[$0.kind] ?? .server(SQLState($0.kind)), $0.doing, $0.message) }
    }

    public var users: [AccountManager.User] {
        entries.map {
            AccountManager.User(username: $0.name, superuser: $0.isSuperuser == true, databases: $0.related)
        }
    }

    public var databases: [AccountManager.Database] {
        entries.map {
            AccountManager.Database(
                name: $0.name, owner: $0.owner ?? "", bytes: $0.bytes ?? 0, size: $0.size ?? "",
                users: $0.related)
        }
    }
}

extension AccountManager {
    public func perform(_ request: AccountRequest) throws(PostgresError) -> AccountOutcome {
        var outcome = AccountOutcome()
        let name = request.name
        switch request.action {
        case .listUsers:
            outcome.entries = try users().map {
                .init(name: $0.username, related: $0.databases, isSuperuser: $0.superuser)
            }
        case .listDatabases:
            outcome.entries = try databases().map {
                .init(name: $0.name, related: $0.users, owner: $0.owner, bytes: $0.bytes, size: $0.size)
            }
        case .createUser:
            guard let password = request.password else {
                throw PostgresError.refused("creating \(name)", "no password was given for the new user")
            }
            try createUser(name, password: password, isSuperuser: request.isSuperuser)
        case .dropUser: outcome.roleID = try dropUser(name)
        case .createDatabase: try createDatabase(name, owner: request.owner)
        case .dropDatabase: try dropDatabase(name, isForced: request.isForced)
        case .attach: outcome.password = try attach(name, isSuperuser: request.isSuperuser)
        case .detach: outcome.roleID = try detach(name)
        case .endSessions: try endSessions(of: name)
        }
        return outcome
    }
}
