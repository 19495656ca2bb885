import Config
import Control
import Glibc
import Platform
import Postgres
import Supervision

/// `matriarch connect`: psql on the primary.
struct ConnectCommand: Subcommand {
    let conversation: Conversation
    let configuration: Configuration

    private var access: PrimaryAccess { PrimaryAccess(configuration: configuration) }

    /// Becomes psql, or ends as psql does; returns only when it can't.
    func run() -> ExitCode {
        // These variables could send psql to another server, or make it refuse the primary.
        for name in ["PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"] { unsetenv(name) }
        let arguments = PsqlArguments(invocation.rest)
        let isOurs =
            access.isPrivileged && !access.namesOtherRole && arguments.user == nil && !arguments.namesServer
        let place: [String: String]
        do { place = try access.parameters } catch {
            warn("\(error)")
            return (isOurs ? runAsAgent() : nil) ?? .refused
        }
        var login = place
        login["dbname"] = arguments.database ?? ChildProcess.ownEnvironment["PGDATABASE"] ?? place["dbname"]
        guard isOurs, let refusal = Accounts.refusal(of: login, within: configuration.loginTime),
            refusal.kind != .timedOut
        else { return becomePsql(at: place) }
        guard refusal.state != .cannotConnectNow else {
            // The proxy has waited for a primary already. This is psql's status for a failed connection.
            warn("\(refusal.serverMessage)")
            exit(2)
        }
        warn("the login of \(configuration.operatorRole) is refused: \(refusal.serverMessage)")
        if let code = runAsAgent() { return code }
        let elsewhere =
            "set PGUSER to another role, or run this command on the primary, where no password is needed"
        guard refusal.message.contains("authentication failed") || refusal.state == SQLState("28P01") else {
            warn("\(elsewhere)")
            return becomePsql(at: place)
        }
        warn(
            "give psql the current password of \(configuration.operatorRole), or set a new "
                + "password for that role with `matriarch password rotate operator`. Alternatively, "
                + "\(elsewhere)")
        unsetenv("PGPASSWORD")
        return becomePsql(at: place.filter { $0.key != "password" })
    }

    private var psql: String {
        let own = "\(configuration.postgresBinDirectory)/psql"
        return Files.exists(own) ? own : "/usr/bin/psql"
    }

    private func export(_ place: [String: String]) {
        for (keyword, value) in place {
            // The caller's own database takes precedence. Its user and password are in `place` already.
            let isDatabase = keyword == "dbname"
            setenv(isDatabase ? "PGDATABASE" : "PG" + keyword.uppercased(), value, isDatabase ? 0 : 1)
        }
    }

    private func becomePsql(at place: [String: String]) -> ExitCode {
        export(place)
        let error = ChildProcess.become(psql, ["psql"] + invocation.rest)
        return fail(.refused, "could not run psql: \(error); install postgresql-client")
    }

    /// Runs psql as the agent's role at the primary's Unix socket, which no rule closes.
    ///
    /// - Returns: nil when there is no way there; the reason is printed.
    private func runAsAgent() -> ExitCode? {
        let place = [
            "host": configuration.runtimeDirectory, "port": String(configuration.postgresPort),
            "user": configuration.adminRole, "dbname": "postgres",
        ]
        let news = "matriarch: connecting as \(configuration.adminRole), which needs no password\n"
        guard let status = conversation.status() else { return nil }
        if status.primary == status.node {
            guard becomeAgentsUser() else { return .refused }
            Transcript.complain(news)
            return becomePsql(at: place)
        }
        let send: RelayedSession.Send = { [conversation] in conversation.progress(after: $0) }
        do { try RelayedSession(send).end() } catch {
            warn("the fallback login, which needs no password, failed (\(error))")
            return nil
        }
        Transcript.complain(news)
        export(place)
        let program = RelayedProgram(send: send, port: configuration.postgresPort)
        do { exit(try program.run(psql, ["psql"] + invocation.rest)) } catch {
            return fail(.refused, "could not run psql: \(error)")
        }
    }

    /// Peer authentication accepts only the agent's user, also in place of root.
    private func becomeAgentsUser() -> Bool {
        guard geteuid() == 0 else { return true }
        do {
            let user = ServiceUser(try Files.owner(of: access.controlSocket))
            try user.become()
            user.exportHome()
        } catch {
            warn("could not switch to the agent's operating system user; run this command as that user")
            return false
        }
        return true
    }
}
