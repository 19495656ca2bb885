import Config
import Control
import Glibc
import Platform
import Postgres
import Supervision

/// Implements `matriarch connect`, which runs psql connected to the primary.
struct ConnectCommand: Subcommand {
    let conversation: AgentClient
    let configuration: Configuration

    private var access: PrimaryConnector { PrimaryConnector(configuration: configuration) }

    /// Runs psql, either in place of this process, or as a child process whose exit status this process then
    /// exits with. The function returns only if psql cannot be started.
    func run() -> ExitCode {
        // These libpq variables could make psql connect to a different server, or refuse to connect to the
        // primary.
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
        guard isOurs, let refusal = AccountManager.refusal(of: login, within: configuration.loginTime),
            refusal.kind != .timedOut
        else { return becomePsql(at: place) }
        guard refusal.state != .cannotConnectNow else {
            // The proxy has already waited for a primary, so starting psql would only wait again. Exit status
            // 2 is what psql returns for a failed connection.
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
            // A PGDATABASE that the user has set is not overwritten. PGUSER and PGPASSWORD can be
            // overwritten, because `place` already contains the user's values.
            let isDatabase = keyword == "dbname"
            setenv(isDatabase ? "PGDATABASE" : "PG" + keyword.uppercased(), value, isDatabase ? 0 : 1)
        }
    }

    private func becomePsql(at place: [String: String]) -> ExitCode {
        export(place)
        let error = ChildProcess.replaceProcessImage(psql, ["psql"] + invocation.rest)
        return fail(.refused, "could not run psql: \(error); install postgresql-client")
    }

    /// Runs psql as the agent's own role (`admin_role`) through the primary's Unix socket, where no
    /// pg_hba.conf rule of the operator can block that role. If the primary is another node, the agents relay
    /// the connection.
    ///
    /// - Returns: An exit code if psql cannot be started, or nil if the primary's socket cannot be reached.
    ///   The reason has been printed in both cases.
    private func runAsAgent() -> ExitCode? {
        let place = [
            "host": configuration.runtimeDirectory, "port": String(configuration.postgresPort),
            "user": configuration.adminRole, "dbname": "postgres",
        ]
        let news = "matriarch: connecting as \(configuration.adminRole), which needs no password\n"
        guard let status = conversation.status() else { return nil }
        if status.primary == status.node {
            guard becomeAgentsUser() else { return .refused }
            CommandOutputRecorder.printToStderr(news)
            return becomePsql(at: place)
        }
        let send: RelayedSession.Send = { [conversation] in conversation.progress(after: $0) }
        do { try RelayedSession(send).end() } catch {
            warn("the fallback login, which needs no password, failed (\(error))")
            return nil
        }
        CommandOutputRecorder.printToStderr(news)
        export(place)
        let program = RelayedProgram(send: send, port: configuration.postgresPort)
        do { exit(try program.run(psql, ["psql"] + invocation.rest)) } catch {
            return fail(.refused, "could not run psql: \(error)")
        }
    }

    /// Switches this process from root to the agent's operating system user, and returns false if that fails.
    /// The switch is needed because peer authentication for `admin_role` accepts only the agent's user, and
    /// not root.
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
