import Config
import Control
import FoundationEssentials
import Glibc
import Platform
import Postgres
import Supervision

/// `matriarch connect`: psql on the primary.
struct ConnectCommand {
    let invocation: Invocation
    let configuration: Configuration

    private var access: PrimaryAccess { PrimaryAccess(configuration) }
    private var conversation: Conversation {
        Conversation(socketPath: access.controlSocket, invocation: invocation)
    }

    /// Becomes psql, or ends as psql does; returns only when it can't.
    func run() -> ExitCode {
        // These variables could send psql to another server, or make it refuse the primary.
        for name in ["PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"] { unsetenv(name) }
        let arguments = PsqlArguments(invocation.rest)
        let isOurs =
            access.isPrivileged && !access.namesOtherRole && arguments.user == nil && !arguments.namesServer
        let place: [String: String]
        do { place = try access.parameters } catch {
            Transcript.complain("matriarch: \(error)\n")
            return (isOurs ? runAsAgent() : nil) ?? .refused
        }
        var login = place
        login["dbname"] = arguments.database ?? ChildProcess.ownEnvironment["PGDATABASE"] ?? place["dbname"]
        guard isOurs, let refusal = Accounts.refusal(of: login, within: configuration.loginTime),
            refusal.kind != .timedOut
        else { return becomePsql(at: place) }
        guard refusal.state != .cannotConnectNow else {
            // The proxy has waited for a primary already. This is psql's status for a failed connection.
            Transcript.complain("matriarch: \(refusal.serverMessage)\n")
            exit(2)
        }
        Transcript.complain(
            "matriarch: the login of \(configuration.operatorRole) is refused: \(refusal.serverMessage)\n")
        if let code = runAsAgent() { return code }
        let elsewhere = "set PGUSER to another role, or run this on the primary, where it needs no password"
        guard refusal.message.contains("authentication failed") || refusal.state == SQLState("28P01") else {
            Transcript.complain("matriarch: \(elsewhere)\n")
            return becomePsql(at: place)
        }
        Transcript.complain(
            "matriarch: give psql the present password, \(elsewhere). `matriarch password rotate operator` "
                + "sets a new one\n")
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
        Transcript.complain("matriarch: could not run psql: \(error); install postgresql-client\n")
        return .refused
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
        if status.primary == status.node, status.writable {
            guard becomeAgentsUser() else { return .refused }
            Transcript.complain(news)
            return becomePsql(at: place)
        }
        let send: RelayedSession.Send = { [conversation] in conversation.progress(after: $0) }
        do { try RelayedSession(send).end() } catch {
            Transcript.complain("matriarch: \(error)\n")
            return nil
        }
        Transcript.complain(news)
        export(place)
        let program = RelayedProgram(send: send, port: configuration.postgresPort)
        do { exit(try program.run(psql, ["psql"] + invocation.rest)) } catch {
            Transcript.complain("matriarch: could not run psql: \(error)\n")
            return .refused
        }
    }

    /// Peer authentication accepts only the agent's user, also in place of root.
    private func becomeAgentsUser() -> Bool {
        guard geteuid() == 0 else { return true }
        guard let (uid, gid) = try? Files.owner(of: access.controlSocket), let user = getpwuid(uid)?.pointee,
            initgroups(user.pw_name, gid) == 0, setgid(gid) == 0, setuid(uid) == 0
        else {
            Transcript.complain("matriarch: could not become the agent's user; run this as that user\n")
            return false
        }
        setenv("HOME", user.pw_dir, 1)
        return true
    }
}
