import Config
import Control
import Platform
import Postgres
import Supervision

/// Implements `matriarch user …`, `matriarch database …`, `matriarch attach` and `matriarch detach`.
///
/// Normally the primary's agent executes the SQL. This program logs in to Postgres itself if the caller is
/// neither root nor the agent's user, if PGUSER names another role, or if an agent is too old or is not
/// running.
struct AccountCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration
    /// The name of the user or database that was given on the command line.
    private var name: String { invocation[.name] ?? "" }

    /// Runs `work`, which executes one command's SQL, and returns the command's exit code. If `work` throws,
    /// the error is printed with a hint.
    private func attempt(_ work: () throws(PostgresError) -> Void) -> ExitCode {
        do { try work() } catch {
            let isInUse = error.state == SQLState("55006")
            let canForce = invocation.entry.id == .databaseDrop && !invocation.has(.force)
            let remedy =
                isInUse && canForce
                ? "\n--force terminates the sessions that are connected to the database" : ""
            let login = error.exitCode == .notPermitted ? "\n" + access.remedy : ""
            return fail(error.exitCode, "\(error.advice)\(remedy)\(login)")
        }
        return .done
    }

    private var access: PrimaryConnector { PrimaryConnector(configuration: configuration) }
    private var asksAgent: Bool { access.isPrivileged && !access.namesOtherRole }

    @discardableResult
    private func perform(_ request: AccountRequest) throws(PostgresError) -> AccountOutcome {
        let agent = AccountRequestClient(
            send: { conversation.progress(after: $0) }, holdTime: configuration.proxyHoldTime)
        if asksAgent, let outcome = try agent.perform(request) { return outcome }
        return try access.accounts().perform(request)
    }

    private func tell(_ line: String, _ receipt: CommandJSONResult) { succeed(receipt, lines: [line]) }

    /// Terminates a dropped role's sessions on the standbys. Dropping the role on the primary does not
    /// terminate those sessions.
    private func terminateSessionsOnStandbys(after outcome: AccountOutcome) {
        guard let role = outcome.roleID else { return }
        let request = AccountRequest(.endSessions, role)
        let agent = AccountRequestClient(send: { conversation.progress(after: $0) }, holdTime: .zero)
        for member in conversation.status()?.members ?? [] {
            // Unreachable standbys are tried too, because their Postgres may still serve read-only sessions
            // while their agent is down. If the agent fails, the request is safe to repeat over a direct
            // connection.
            guard member.role == .replica || !member.reachable && member.upstream != nil else { continue }
            if asksAgent, member.reachable, (try? agent.perform(request, on: member.name)) != nil { continue }
            do throws(PostgresError) {
                _ = try access.accounts(host: member.address, port: member.postgresPort).perform(request)
            } catch {
                let cause: String =
                    switch error.kind {
                    case .unreachable: error.serverMessage
                    case .lost: "the connection to that member was lost"
                    case .timedOut: "that member did not answer before the timeout"
                    case .server, .refused, .cancelled: error.advice
                    }
                warn(
                    "the change was made, but any open sessions of the user on \(member.name) could "
                        + "not be terminated: \(cause)")
            }
        }
    }

    func run() -> ExitCode {
        switch invocation.entry.id {
        case .userList: listUsers()
        case .userCreate: createUser()
        case .userDrop: dropUser()
        case .databaseList: listDatabases()
        case .databaseCreate: createDatabase()
        case .databaseDrop: dropDatabase()
        case .attach: attach()
        case .detach: detach()
        default:
            preconditionFailure(
                "internal error: \(invocation.entry.name) is not a command for users or databases")
        }
    }

    // MARK: users

    func listUsers() -> ExitCode {
        attempt { () throws(PostgresError) in
            let users = try perform(AccountRequest(.listUsers)).users
            let rows = users.map { [$0.username, "\($0.superuser)", $0.databases.joined(separator: ",")] }
            succeed(users, lines: TextTable.lines([["USERNAME", "SUPERUSER", "DATABASES"]] + rows))
        }
    }

    func createUser() -> ExitCode {
        attempt { () throws(PostgresError) in
            let chosen = try chosenPassword()
            let password = chosen ?? SecureRandom.password()
            var request = AccountRequest(.createUser, name)
            (request.password, request.isSuperuser) = (password, invocation.has(.superuser))
            try perform(request)
            if chosen == nil {
                tell("password: \(password)", .user(name, password: password))
            } else {
                tell("user \(name) is created", .user(name))
            }
        }
    }

    func dropUser() -> ExitCode {
        attempt { () throws(PostgresError) in
            terminateSessionsOnStandbys(after: try perform(AccountRequest(.dropUser, name)))
            tell("user \(name) is dropped", .user(name))
        }
    }

    /// Returns the first line of the file that `--password-file` names, or nil if that flag was not given.
    private func chosenPassword() throws(PostgresError) -> String? {
        guard let file = invocation[.passwordFile] else { return nil }
        do { return try PasswordFile.read(file, ignoresLaterLines: true) } catch {
            throw PostgresError(.refused, "user create", "\(error)")
        }
    }

    // MARK: databases

    func listDatabases() -> ExitCode {
        attempt { () throws(PostgresError) in
            let databases = try perform(AccountRequest(.listDatabases)).databases
            let rows = databases.map { [$0.name, $0.owner, $0.size, $0.users.joined(separator: ",")] }
            succeed(databases, lines: TextTable.lines([["DATABASE", "OWNER", "SIZE", "USERS"]] + rows))
        }
    }

    func createDatabase() -> ExitCode {
        attempt { () throws(PostgresError) in
            var request = AccountRequest(.createDatabase, name)
            request.owner = invocation[.owner]
            try perform(request)
            tell("database \(name) is created", .database(name))
        }
    }

    func dropDatabase() -> ExitCode {
        let question = "Database \(name) and all its data will be dropped. "
        guard invocation.has(.yes) || AgentClient.confirm(question) else { return .refused }
        return attempt { () throws(PostgresError) in
            var request = AccountRequest(.dropDatabase, name)
            request.isForced = invocation.has(.force)
            try perform(request)
            tell("database \(name) is dropped", .database(name))
        }
    }

    // MARK: apps

    func attach() -> ExitCode {
        guard let format = URLFormat.chosen(by: invocation),
            let named = ConnectionURL.hosts(namedBy: invocation)
        else { return .usage }
        return attempt { () throws(PostgresError) in
            let app = invocation[.app] ?? ""
            let name = AccountManager.name(ofApp: app)
            guard configuration.proxyPort != 0 else {
                throw PostgresError(
                    .refused, "proxy_port is 0 on this node",
                    "the application's URL needs the proxy's port; set proxy_port, or run this "
                        + "command on another node"
                )
            }
            // The cluster's status is fetched before the password is set, so that nothing can fail between
            // setting the password and printing it.
            let hosts =
                named.isEmpty
                ? conversation.status().map { ConnectionURL.hosts($0, nearTo: nil) } ?? [] : named
            var request = AccountRequest(.attach, name)
            request.isSuperuser = invocation.has(.superuser)
            let password = try perform(request).password ?? ""
            if hosts.isEmpty {
                warn("the agent did not list the members, so the URL contains only this node")
            }
            if configuration.proxyPoolerPort != 0 {
                warn(
                    "proxy_port routes to a connection pooler: add the user \(name) and the "
                        + "database \(name) to the pooler's settings"
                )
            }
            let url = ConnectionURL(
                hosts: hosts.isEmpty ? [.init(address: configuration.nodeAddress)] : hosts,
                port: configuration.proxyPort, user: name, password: password, database: name,
                timeout: configuration.loginTime, isPooled: configuration.proxyPoolerPort != 0)
            let text = url.text(format)
            tell("DATABASE_URL=\(text)", .attached(app: app, name: name, password: password, url: text))
            if let advice = url.advice(format) { warn(advice) }
            warn("\(format.hint)")
        }
    }

    func detach() -> ExitCode {
        attempt { () throws(PostgresError) in
            let app = invocation[.app] ?? ""
            let name = AccountManager.name(ofApp: app)
            let owner = AccountManager.detachedName(name)
            terminateSessionsOnStandbys(after: try perform(AccountRequest(.detach, name)))
            tell(
                "The application \(app) was detached. Its database \(name) was kept, and is "
                    + "owned by \(owner)",
                .detached(app: app, database: name, owner: owner))
        }
    }
}
