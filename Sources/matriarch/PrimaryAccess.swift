import Config
import Control
import Glibc
import Platform
import Postgres

/// Connects to the primary through this node's proxy, as operator_role.
struct PrimaryAccess {
    let configuration: Configuration

    /// libpq's connection parameters. PGUSER and PGPASSWORD take precedence.
    ///
    /// - Throws: where there is no proxy.
    var parameters: [String: String] {
        get throws(PostgresError) {
            guard configuration.proxyPort != 0 else {
                throw PostgresError(
                    .refused, "proxy_port is 0 on this node",
                    "this command reaches the primary through the proxy; set proxy_port, or run the "
                        + "command on another node"
                )
            }
            let listen = configuration.listenAddress
            // The socket leads past a pooler, which may know neither role nor database.
            let host = configuration.proxySocketDirectory ?? (listen == "*" ? "127.0.0.1" : listen)
            return parameters(host: host, port: configuration.proxyPort)
        }
    }

    private func parameters(host: String, port: Int) -> [String: String] {
        let given = ChildProcess.ownEnvironment
        let user = given["PGUSER"] ?? configuration.operatorRole
        var parameters = ["host": host, "port": String(port), "dbname": "postgres", "user": user]
        parameters["password"] =
            given["PGPASSWORD"] ?? (user == configuration.operatorRole ? operatorPassword : nil)
        return parameters
    }

    /// The caller has named another role than the operator's.
    var namesOtherRole: Bool {
        ChildProcess.ownEnvironment["PGUSER"].map { $0 != configuration.operatorRole } ?? false
    }

    /// What the caller can do when Postgres refuses the login.
    var remedy: String {
        guard isPrivileged else {
            return
                "run this as root or as the agent's user while matriarchd runs, or set PGUSER and PGPASSWORD"
        }
        if namesOtherRole {
            return "unset PGUSER: the agent on the primary then runs this command, and needs no password"
        }
        return
            "start matriarchd, run the command on another member, or set PGUSER and PGPASSWORD. This "
            + "command needs no password if matriarchd is running on this node and on the primary"
    }

    var controlSocket: String { ControlServer.socketPath(configuration.runtimeDirectory) }

    /// The caller is root or the agent's user.
    var isPrivileged: Bool { geteuid() == 0 || (try? Files.owner(of: controlSocket))?.uid == geteuid() }

    /// Only root and the agent's user can read the password file.
    private var operatorPassword: String? {
        (try? Files.readText(configuration.operatorPasswordPath))?.filter { !$0.isNewline }
    }

    /// Opens a session on the primary.
    func accounts() throws(PostgresError) -> Accounts { try accounts(parameters) }

    /// Opens a session on one member's own Postgres.
    func accounts(host: String, port: Int) throws(PostgresError) -> Accounts {
        try accounts(parameters(host: host, port: port), loginTime: .seconds(5))
    }

    private func accounts(_ parameters: [String: String], loginTime: Duration? = nil) throws(PostgresError)
        -> Accounts
    {
        try Accounts(
            parameters,
            neededRoles: [
                configuration.operatorRole, configuration.adminRole, configuration.replicationRole,
            ],
            loginTime: loginTime ?? configuration.loginTime)
    }
}

extension Configuration {
    /// The login timeout must exceed the proxy's hold time, or the client moves on to the next proxy and is
    /// held there from the beginning.
    var loginTime: Duration { proxyHoldTime + .seconds(5) }
}

extension PostgresError {
    /// The SQLSTATEs of transient errors: no primary, too many clients, a lock, a serialization failure.
    private static let passing = [
        "57P01", "57P02", "57P03", "53300", "55P03", "25006", "40001", "40P01",
    ]

    /// The exit code of a command that failed with this error.
    var exitCode: ExitCode {
        switch kind {
        case .server(let state):
            if state.isAuthorization || state.code == "42501" { return .notPermitted }
            return Self.passing.contains(state.code) || state.category == "08" ? .tryAgain : .refused
        case .unreachable: return lacksPassword ? .notPermitted : .unreachable
        case .lost, .timedOut: return .tryAgain
        case .refused, .cancelled: return .refused
        }
    }

    /// This matches libpq's message, which is in English because the program sets no locale.
    private var lacksPassword: Bool { message.contains("no password supplied") }

    /// The message for people: Postgres' own where there is one. See also `PrimaryAccess.remedy`.
    var advice: String {
        let open = "the change may have been committed, so check before you try again"
        switch kind {
        case .server: return serverMessage
        case .unreachable where lacksPassword: return "Postgres requires a password, but none was given"
        case .unreachable:
            return "could not connect to Postgres: \(message)\ncheck that matriarchd is running"
        case .lost: return "the connection to the primary was lost; \(open)"
        case .timedOut: return "the primary did not answer before the timeout; \(open)"
        case .refused, .cancelled: return description
        }
    }

    /// The server's first message. After a refusal with TLS, libpq tries without and appends a second one.
    var serverMessage: String {
        let end = message.firstRange(of: " connection to server at ")?.lowerBound ?? message.endIndex
        return String(message[..<end])
    }
}
