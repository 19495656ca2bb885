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

    /// Becomes psql; returns only when it can't.
    func run() -> ExitCode {
        var place: [String: String]
        do { place = try access.parameters } catch {
            Transcript.complain("matriarch: \(error)\n")
            return .refused
        }
        // These variables could send psql to another server, or make it refuse the primary.
        for name in ["PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"] { unsetenv(name) }
        if let refusal = refusal(at: place) {
            guard let other = otherWay(than: place, after: refusal) else { return .refused }
            place = other
        }
        for (keyword, value) in place {
            // The caller's own database takes precedence. Its user and password are in `place` already.
            let isDatabase = keyword == "dbname"
            setenv(isDatabase ? "PGDATABASE" : "PG" + keyword.uppercased(), value, isDatabase ? 0 : 1)
        }
        let psql = "\(configuration.postgresBinDirectory)/psql"
        let path = Files.exists(psql) ? psql : "/usr/bin/psql"
        let error = ChildProcess.become(path, ["psql"] + invocation.rest)
        Transcript.complain("matriarch: could not run psql: \(error); install postgresql-client\n")
        return .refused
    }

    /// Why Postgres refuses the stored password; nil when it does not, or psql is to use another login.
    private func refusal(at place: [String: String]) -> PostgresError? {
        let namesUser = invocation.rest.contains { $0.hasPrefix("-U") || $0.hasPrefix("--user") }
        guard !access.isLoginGiven, !namesUser, place["password"] != nil else { return nil }
        var login = place
        if let database = ChildProcess.ownEnvironment["PGDATABASE"] { login["dbname"] = database }
        // Without a primary it is psql that waits.
        return Accounts.refusal(of: login, within: .seconds(3))
    }

    /// Says what psql tries in place of the stored password.
    ///
    /// - Returns: nil when psql must not be run.
    private func otherWay(than place: [String: String], after refusal: PostgresError) -> [String: String]? {
        let conversation = Conversation(socketPath: access.controlSocket, invocation: invocation)
        let status = conversation.status()
        let problem = "matriarch: the stored login of \(configuration.operatorRole) is refused: "
        Transcript.complain(problem + refusal.serverMessage + "\n")
        if let status, status.primary == status.node, status.writable, access.isPrivileged {
            guard becomeAgentsUser() else { return nil }
            Transcript.complain(
                "matriarch: connecting as \(configuration.adminRole), which needs no password\n")
            return place.filter { $0.key != "password" }.merging([
                "host": configuration.runtimeDirectory, "port": String(configuration.postgresPort),
                "user": configuration.adminRole,
            ]) { $1 }
        }
        let primary = status?.primary.map { "the primary, \($0)," } ?? "the primary"
        let elsewhere = "set PGUSER to another role, or run this on \(primary) where it needs no password"
        guard refusal.message.contains("authentication failed") || refusal.state == SQLState("28P01") else {
            // The rules may still allow the database that psql's arguments name.
            Transcript.complain("matriarch: \(elsewhere)\n")
            return place
        }
        Transcript.complain(
            "matriarch: give psql the present password, \(elsewhere). `matriarch password rotate operator` "
                + "sets a new one\n")
        return place.filter { $0.key != "password" }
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
