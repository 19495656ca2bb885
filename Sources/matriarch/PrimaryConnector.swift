import Config
import Control
import Glibc
import Platform
import Postgres

/// Connects to the primary's Postgres through this node's proxy. By default it logs in as the role in the
/// setting `operator_role`.
struct PrimaryConnector {
    let configuration: Configuration

    /// The libpq connection parameters for the primary. The environment variables PGUSER and PGPASSWORD
    /// override the default role and password.
    ///
    /// - Throws: An error if this node has no proxy port (`proxy_port` is 0).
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
            // The proxy's Unix socket is preferred because it bypasses any connection pooler. A pooler may
            // not know the role or the database.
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

    /// Whether PGUSER names a role other than `operator_role`.
    var namesOtherRole: Bool {
        ChildProcess.ownEnvironment["PGUSER"].map { $0 != configuration.operatorRole } ?? false
    }

    /// A hint that tells the user what to do when Postgres refuses the login.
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

    /// Whether this process runs as root or as the agent's operating system user.
    var isPrivileged: Bool { geteuid() == 0 || (try? Files.owner(of: controlSocket))?.uid == geteuid() }

    /// The password of `operator_role`, or nil if its file cannot be read. Only root and the agent's user can
    /// read that file.
    private var operatorPassword: String? {
        (try? Files.readText(configuration.operatorPasswordPath))?.filter { !$0.isNewline }
    }

    /// Connects to the primary, and returns a session for managing roles and databases.
    func accounts() throws(PostgresError) -> AccountManager { try accounts(parameters) }

    /// Connects directly to the Postgres at `host` and `port`, without the proxy, and returns a session for
    /// managing roles and databases.
    func accounts(host: String, port: Int) throws(PostgresError) -> AccountManager {
        try accounts(parameters(host: host, port: port), loginTime: .seconds(5))
    }

    private func accounts(_ parameters: [String: String], loginTime: Duration? = nil) throws(PostgresError)
        -> AccountManager
    {
        try AccountManager(
            parameters,
            neededRoles: [
                configuration.operatorRole, configuration.adminRole, configuration.replicationRole,
            ],
            loginTime: loginTime ?? configuration.loginTime)
    }
}

extension Configuration {
    /// The timeout for connecting through a proxy. While there is no primary, the proxy makes new clients
    /// wait for up to `proxyHoldTime`. The timeout must be longer than that, or the client would move on to
    /// the next proxy and start waiting all over again.
    var loginTime: Duration { proxyHoldTime + .seconds(5) }
}

extension PostgresError {
    /// The SQLSTATE codes of transient errors, after which a retry may succeed: no writable primary, too many
    /// connections, an unavailable lock, a serialization failure or a deadlock.
    private static let transientSQLStates = [
        "57P01", "57P02", "57P03", "53300", "55P03", "25006", "40001", "40P01",
    ]

    /// The exit code of a command that failed with this error.
    var exitCode: ExitCode {
        switch kind {
        case .server(let state):
            if state.isAuthorization || state.code == "42501" { return .notPermitted }
            return Self.transientSQLStates.contains(state.code) || state.category == "08"
                ? .tryAgain : .refused
        case .unreachable: return lacksPassword ? .notPermitted : .unreachable
        case .lost, .timedOut: return .tryAgain
        case .refused, .cancelled: return .refused
        }
    }

    /// Whether the login failed because Postgres asked for a password and none was given. Matching libpq's
    /// English message is safe, because this program sets no locale.
    private var lacksPassword: Bool { message.contains("no password supplied") }

    /// The error message to show to the user. If Postgres reported the error, this is Postgres' own message.
    /// See also `PrimaryConnector.remedy`.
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

    /// The error message of the first connection attempt only. When the server refuses a TLS connection,
    /// libpq retries without TLS and appends a second error message, which is cut off here.
    var serverMessage: String {
        let end = message.firstRange(of: " connection to server at ")?.lowerBound ?? message.endIndex
        return String(message[..<end])
    }
}
