import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Without the operator's password", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct OperatorRoleTests {
        @Test("A password and nologin by hand stand, the commands work, and other users see no secret")
        func byHand() throws {
            let story = try OperatorStory()
            defer { _ = try? story.cluster.destroy() }
            try story.changePassword()
            try story.isolateApplications()
            try story.hideSecrets()
            try story.lockOutAndSwitchOver()
            try story.cluster.destroy()
        }

        @Test("Rules that shut everybody out leave root's commands working, and nobody else's")
        func shutOut() throws {
            let story = try OperatorStory()
            defer { _ = try? story.cluster.destroy() }
            try story.closeOneDatabase()
            try story.shutEverybodyOut()
            try story.carryMuchAndCancel()
            try story.cluster.destroy()
        }

        @Test("A dropped user loses its sessions on a standby whose agent does not answer")
        func agentAway() throws {
            let story = try OperatorStory()
            defer { _ = try? story.cluster.destroy() }
            try story.dropUserWhileAnAgentHangs()
            try story.dropUserWhileAMachineIsOff()
            try story.cluster.destroy()
        }

        @Test("A command waits for the standbys and for a primary, runs once, and may have a long answer")
        func requests() throws {
            let story = try OperatorStory()
            defer { _ = try? story.cluster.destroy() }
            try story.listMuch()
            try story.repeatSteps()
            try story.waitForStandbys()
            try story.loseThePrimary()
            try story.cluster.destroy()
        }
    }
}

extension RealPostgres.VersionTests {
    @Test(
        "Commands on users work with a local agent or a primary of the last release",
        .enabled(if: previous != nil, hint))
    func accounts() throws {
        let old = Programs(directory: try #require(Self.previous))
        let cluster = try Cluster(Cluster.Options(settings: ["lease_duration": "6s"]), programs: old)
        defer { _ = try? cluster.destroy() }
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        let primary = try cluster.primary()
        let new = cluster.others(than: primary)[0]
        try new.stop()
        for node in [new, primary] { try node.install(Programs(directory: BuiltPrograms.directory)) }
        try new.start()
        try cluster.until(cluster.bearsALoss, seenBy: [new], within: Arena.timeout)
        for node in [new, primary] { try node.order("attach", "before_\(node.name)") }
        try new.order("switchover", "--to", new.name)
        try new.order("attach", "after")
        try cluster.until(cluster.isWhole, seenBy: [new], within: Arena.timeout)
        #expect(try new.order("detach", "after").error == "")
        let closed = "select count(*) from pg_database where not datistemplate and datacl is not null"
        #expect(
            try Session(new.database, within: Arena.timeout).value(closed + " and datname like 'before%'")
                == "2")
        try cluster.destroy()
    }
}

/// A cluster of its own, with a second superuser for the test's own sessions.
private struct OperatorStory {
    enum User { case root, postgres, nobody }

    let cluster: Cluster
    let primary: ClusterNode
    let standby: ClusterNode
    let boss: Session

    init() throws {
        cluster = try Arena.makeCluster(lease: .seconds(4), settings: ["synchronous_mode": "quorum_strict"])
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Arena.timeout)
        try cluster.until(.counted(2), within: Arena.timeout)
        primary = try cluster.primary()
        standby = cluster.others(than: primary)[0]
        try primary.order("user", "list")
        try Session(primary.database, within: Arena.timeout).run(
            "create role boss superuser login password 'b'")
        boss = try Self.session(primary.database, "boss", "b")
    }

    private static func session(_ endpoint: Endpoint, _ user: String, _ password: String) throws -> Session {
        var endpoint = endpoint
        (endpoint.user, endpoint.password) = (user, password)
        return try Session(endpoint, within: .seconds(30))
    }

    /// Runs `matriarch` on the node's machine.
    private func run(
        _ words: [String], on node: ClusterNode, as user: User, environment: [String: String] = [:]
    )
        throws -> Tool.Outcome
    {
        let nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--"]
        let becoming = user == .root ? [] : user == .nobody ? nobody : cluster.machine.asPostgres
        let options = words.firstIndex(of: "--") ?? words.count
        return try Tool.attempt(
            ["nsenter", "--net", "--target", "\(try #require(node.agentPID))"] + becoming
                + [cluster.programs["matriarch"]] + words[..<options] + ["--config", node.configurationPath]
                + words[options...], environment: environment)
    }

    private func connect(on node: ClusterNode, as user: User = .postgres) throws -> Tool.Outcome {
        try run(["connect", "--", "-w", "-Atc", "select current_user"], on: node, as: user)
    }

    func changePassword() throws {
        #expect(try connect(on: standby).output == "postgres\n")
        try boss.run("alter role postgres password 'by hand'")
        for user in [User.root, .postgres] {
            for node in [primary, standby] {
                let told = try connect(on: node, as: user)
                #expect(told.output == "matriarch_admin\n", "\(told.error)")
            }
        }
        let stale = ["PGPASSWORD": primary.database.password]
        for words in [["user", "list"], ["connect", "--", "-wc", "select"]] {
            let told = try run(words, on: standby, as: .root, environment: stale)
            #expect(told.status == 0, "\(words): \(told.error)")
        }
        let other = try run(["user", "list"], on: standby, as: .root, environment: ["PGUSER": "boss"])
        #expect(other.status == 77 && other.error.contains("unset PGUSER"), "\(other.error)")
        try standby.order("database", "create", "wiki")
        #expect(
            try boss.value("select datdba::regrole from pg_database where datname = 'wiki'") == "postgres")
    }

    func dropUserWhileAnAgentHangs() throws {
        let created = try primary.order("user", "create", "carla")
        let password = String(try #require(created.output.firstMatch(of: #/password: (\w+)/#)).1)
        let reader = try waitFor("the standby knows the user") {
            try? Self.session(standby.database, "carla", password)
        }
        let agent = try #require(standby.agentPID)
        kill(agent, SIGSTOP)
        defer { kill(agent, SIGCONT) }
        try cluster.until("the primary misses the standby's agent", within: Arena.timeout) {
            try primary.command(["status", "--json"]).output.contains(#""state":"unreachable""#)
        }
        try reader.run("select 1")
        #expect(try primary.order("user", "drop", "carla").error == "")
        #expect(throws: SessionError.self) { try reader.run("select 1") }
    }

    func dropUserWhileAMachineIsOff() throws {
        try primary.order("user", "create", "dora")
        try standby.losePower()
        let warning = try primary.order("user", "drop", "dora").error
        #expect(
            warning.contains("sessions of the user on \(standby.name) could not be terminated"), "\(warning)")
        #expect(try boss.value("select count(*) from pg_roles where rolname = 'dora'") == "0")
    }

    func isolateApplications() throws {
        for path in [cluster.directory, standby.runtimeDirectory, standby.configurationPath] {
            chmod(path, 0o755)
        }
        #expect(try run(["user", "list"], on: standby, as: .nobody).status == 77)
        let login = ["PGUSER": "boss", "PGPASSWORD": "b"]
        let blog = try run(["attach", "blog"], on: standby, as: .nobody, environment: login)
        #expect(blog.status == 0, "\(blog.error)")
        let shop = try standby.order("attach", "shop")
        let password = String(try #require(shop.output.firstMatch(of: #/shop:(\w+)@/#)).1)
        #expect(try standby.order("user", "list").output.contains(#/\nblog +false +blog,postgres,wiki\n/#))
        #expect(throws: SessionError.self) { try Self.session(primary.entrance.to("blog"), "shop", password) }
        let reader = try waitFor("the standby knows the application") {
            try? Self.session(standby.database.to("shop"), "shop", password)
        }
        #expect(try standby.order("detach", "shop").error == "")
        #expect(throws: SessionError.self) { try reader.run("select 1") }
    }

    func hideSecrets() throws {
        try standby.order("config", "set", "archive_command=true s3cret", "app.key=s3cret", "work_mem=5MB")
        let own = try Self.session(standby.database, "boss", "b")
        try own.run("alter system set archive_command = 'true own s3cret'")
        try own.run("alter system set recovery_end_command = 'true s3cret'")
        try cluster.until("the agent's user sees both values", within: Arena.timeout) {
            let shown = try standby.order("config", "show").output
            return shown.contains("true s3cret") && shown.contains("true own s3cret")
        }
        let shown = try run(["config", "show"], on: standby, as: .nobody).output
        #expect(shown.contains("5MB") && shown.contains(#/archive_command.*\(hidden\)/#), "\(shown)")
        for words in [["config", "show"], ["doctor"], ["events", "--all"], ["explain"], ["status"]] {
            let told = try run(words + ["--json"], on: standby, as: .nobody)
            #expect((told.output + told.error).contains(standby.name), "\(words): \(told.error)")
            #expect(!(told.output + told.error).contains("s3cret"), "\(words): \(told.output)")
        }
        for path in [
            "/status", "/events", "/metrics", "/explain", "/patroni", "/cluster", "/flycheck/pg", "/ui",
        ] {
            #expect(try !standby.get(path).body.contains("s3cret"), "\(path)")
        }
    }

    func lockOutAndSwitchOver() throws {
        try cluster.until("the agent has seen the other superuser", within: Arena.timeout) {
            (try? SourceTree.read(primary.runtimeDirectory + "/superusers"))?.contains("boss") == true
        }
        try boss.run("alter role postgres nologin; alter role matriarch_admin nologin")
        try standby.order("user", "create", "anna")
        let told = try standby.command(["switchover", "--to", standby.name], within: .seconds(150))
        try #require(told.status == 0, "\(told.error)")
        try primary.order("user", "drop", "anna")
        let next = try Self.session(standby.database, "boss", "b")
        #expect(try next.value("select rolcanlogin from pg_roles where rolname = 'postgres'") == "f")
        try next.run("alter role postgres login")
        _ = try Self.session(standby.database, "postgres", "by hand")
    }

    // MARK: whatever the rules

    private func setRules(_ text: String) throws {
        try cluster.machine.write(text, to: cluster.directory + "/rules.conf")
        try primary.order("access", "set", "--yes", cluster.directory + "/rules.conf")
    }

    /// Runs a script as root on the standby's machine, where `connect` is `matriarch connect --`.
    private func shell(_ script: String) throws -> Tool.Outcome {
        let connect = "\(cluster.programs["matriarch"]) connect --config \(standby.configurationPath) --"
        return try Tool.attempt(
            ["nsenter", "--net", "--target", "\(try #require(standby.agentPID))", "bash", "-c"]
                + [script.replacing("connect", with: connect)], within: Arena.timeout)
    }

    func closeOneDatabase() throws {
        try setRules("host postgres all all scram-sha-256\n")
        #expect(try connect(on: standby).output == "postgres\n")
        let told = try shell("connect -Atc 'select current_user, current_database()' template1")
        #expect(told.output == "matriarch_admin|template1\n", "\(told.error)")
    }

    func shutEverybodyOut() throws {
        try setRules("local all postgres peer\nhostssl all postgres 10.0.9.0/24 scram-sha-256\n")
        for line in [
            "connect -- -wc select", "user create ann", "user list", "database create wiki", "database list",
            "attach shop", "detach shop", "database drop wiki --yes", "user drop ann", "sessions",
        ] {
            let told = try run(line.split(separator: " ").map(String.init), on: standby, as: .root)
            #expect(told.status == 0, "\(line): \(told.error)")
        }
        for path in [cluster.directory, standby.runtimeDirectory, standby.configurationPath] {
            chmod(path, 0o755)
        }
        #expect(try connect(on: standby, as: .nobody).status == 2)
        #expect(try shell("connect -wU boss -c select").status == 2)
    }

    func carryMuchAndCancel() throws {
        try boss.run("create table much (value int)")
        let load = try shell("seq 300000 | connect -c 'copy much from stdin'")
        #expect(load.output == "COPY 300000\n", "\(load.error)")
        #expect(try shell("connect -c 'copy much to stdout' | cmp - <(seq 300000)").status == 0)
        #expect(try shell("echo 'select wrong' | connect -v ON_ERROR_STOP=1").status == 3)
        // The signal goes to psql, as from a terminal, once its statement runs.
        let sleeper = "select 1 from pg_stat_activity where wait_event = 'PgSleep'"
        let cancelled = try shell(
            """
            connect -c 'select pg_sleep(600)' &
            until [ -n "$(connect -Atc "\(sleeper)")" ]; do :; done
            kill -INT $(cat /proc/$!/task/*/children); wait $!
            """)
        #expect(cancelled.error.contains("canceling statement due to user request"), "\(cancelled.error)")
        waitUntil("no session is left") {
            (try? boss.run("select from pg_stat_activity where application_name = 'psql'"))?.isEmpty == true
        }
    }

    // MARK: the way of a request

    func listMuch() throws {
        try boss.run(
            """
            do $$ begin for n in 1..3000 loop execute format('create role %I login', rpad(n::text, 63, '"/'));
            end loop; end $$
            """, within: Arena.timeout)
        let told = try standby.order("user", "list", "--json").output
        #expect(told.utf8.count > 256 << 10 && told.ranges(of: "username").count == 3004)
    }

    /// Sends one step of `user create NAME` to the node's agent.
    private func step(_ name: String, _ keys: String, on node: ClusterNode) throws -> (
        state: String, text: String
    ) {
        struct Progress: Decodable { let state: String, text: String }
        let request =
            #"{"action":"createUser","name":"\#(name)","password":"p","isSuperuser":false,"isForced":false}"#
        let matter = try JSONEncoder().encode(["matter": #"{"request":\#(request),"offset":0\#(keys)}"#])
        let frame =
            Array(#"{"command":"account request","forwarded":false,"arguments":"#.utf8) + matter + [125]
        let socket = try Sockets.connect(to: .unix(node.runtimeDirectory + "/control.sock"))
        defer { close(socket) }
        _ = try Sockets.write(socket, [0, 0, UInt8(frame.count >> 8), UInt8(frame.count & 255)] + frame)
        var bytes = [UInt8](repeating: 0, count: 4096)
        _ = try waitFor("the agent answers") { read(socket, &bytes, bytes.count) > 0 ? true : nil }
        let body = bytes[4..<4 + Int(bytes[2]) << 8 + Int(bytes[3])]
        let progress = try #require(
            try JSONDecoder().decode([String: Progress].self, from: Data(body))["data"])
        return (progress.state, progress.text)
    }

    private func ticket(of member: ClusterNode) throws -> String {
        let keys = #","member":"\#(member.name)""#
        return keys + #","ticket":"\#(try step("", keys, on: standby).text)""#
    }

    private func exists(_ role: String) throws -> Bool {
        try !boss.run("select from pg_roles where rolname = '\(role)'").isEmpty
    }

    func repeatSteps() throws {
        let keys = try ticket(of: primary)
        try waitUntil("it is done") { try step("once", keys, on: standby).state == "lastPart" }
        try boss.run("drop role once")
        #expect(try step("once", keys, on: standby).state == "lastPart")
        #expect(try step("once", #","ticket":"of an earlier run""#, on: standby).state == "forgotten")
        #expect(try step("once", ticket(of: standby), on: primary).state == "notNow")
        #expect(try !exists("once"))
    }

    func waitForStandbys() throws {
        let keys = try ticket(of: primary)
        for node in cluster.others(than: primary) { try node.cut(.replication) }
        let waiting =
            "select from pg_stat_activity where application_name = 'matriarch' and wait_event = 'SyncRep'"
        try waitUntil("the commit waits") {
            try #require(try step("durable", keys, on: standby).state == "running")
            return try !boss.run(waiting).isEmpty
        }
        for node in cluster.others(than: primary) { try node.heal() }
        try waitUntil("it is done") { try step("durable", keys, on: standby).state == "lastPart" }
        #expect(try exists("durable"))
    }

    func loseThePrimary() throws {
        try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        try primary.losePower()
        let told = try standby.command("user", "create", "late")
        #expect(told.status == 0, "\(told.error)")
    }
}
