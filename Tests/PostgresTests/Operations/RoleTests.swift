import Consensus
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// What the agent does to the cluster's roles, and what it leaves to the operator.
@Suite struct RoleTests {
    @Test(.requiresPostgres) func theOperatorsPasswordIsSetOnceForEachRevision() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("alter role postgres password 'by hand'")
                #expect(try a.maintainAsNewAgent(a.configuration(asPrimary: true)) == [])
                #expect(a.letsIn("postgres", "by hand"))

                try a.sql("alter role postgres nologin nosuperuser valid until '2020-01-01'")
                let row = "select row(rolcanlogin, rolsuper, rolvaliduntil < now()) from pg_roles"
                _ = try a.maintainAsNewAgent(a.rotated(1, "first"))
                #expect(try a.sql(row + " where rolname = 'postgres'") == "(f,f,t)")
                try a.sql("alter role postgres login valid until 'infinity'")
                #expect(a.letsIn("postgres", "first") && !a.letsIn("postgres", "by hand"))

                try a.sql("drop role postgres")
                _ = try a.maintainAsNewAgent(a.rotated(1, "first"))
                #expect(try a.sql(row + " where rolname = 'postgres'") == nil)
                try a.perform(.configure(a.rotated(2, "second")))
                #expect(a.letsIn("postgres", "second"))
                #expect(try a.sql(row + " where rolname = 'postgres'") == "(t,t,)")

                var other = a.rotated(2, "of another cluster")
                other.clusterID = "other"
                try a.perform(.configure(other))
                #expect(a.letsIn("postgres", "of another cluster"))
            }
        }
    }

    @Test(.requiresPostgres) func aSuccessorSetsThePasswordOnlyIfItsDataLacksIt() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b, c) = try Instance.withTwoStandbys()
                try c.perform(.freeze)
                try a.perform(.configure(a.rotated(1, "rotated")))
                try a.sql("alter role postgres password 'by hand'")
                try b.catchUp(with: a)
                try b.perform(.freeze)
                for (successor, password) in [(b, "by hand"), (c, "rotated")] {
                    try successor.arm()
                    _ = try successor.promote(PromotionPlan(timeline: 2, skip: []))
                    try successor.perform(.configure(successor.rotated(1, "rotated")))
                    #expect(successor.letsIn("postgres", password))
                }
            }
        }
    }

    @Test(.requiresPostgres) func onlyAReplicationPasswordThatWasChangedByHandIsReported() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                var configuration = a.configuration(asPrimary: true)
                configuration.credentials.replicationPassword = "rotated"
                #expect(
                    try a.notes(of: [.configure(configuration), .tendSlots(SlotMaintenancePlan([]))]) == [])
                #expect(a.letsIn("repluser", "rotated"))
                try a.sql("alter role repluser password 'by hand'")
                #expect(
                    try a.notes(of: [.tendSlots(SlotMaintenancePlan([]))]).joined().contains(
                        "changed by hand"))
                #expect(a.letsIn("repluser", "rotated"))
            }
        }
    }

    @Test(.requiresPostgres) func aLockedOutAgentGetsInAsAnotherSuperuserWithoutAPassword() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.sql("create role \"The boss\" superuser login")
                try a.sql("alter role postgres password null nologin")
                _ = try waitFor("the standby knows") {
                    try b.sql("select 1 from pg_user where usename ~ 'boss'")
                }
                let deadline = Deadline.after(.seconds(60))
                for server in [a, b] {
                    server.postgres.operatorRole = "postgres"
                    try AgentDatabase(instance: server.postgres).remember(by: server.open(), until: deadline)
                }
                let files = [a, b].flatMap {
                    [AccessFileGenerator.hbaFile($0.postgres), AccessFileGenerator.identFile($0.postgres)]
                }
                let before = try files.map { try Files.readText($0) }
                for lock in ["nologin", "nosuperuser"] {
                    // Postgres 16 and later keep the bootstrap superuser a superuser.
                    if lock == "nosuperuser", ChosenPostgres.major >= 16 { continue }
                    try a.sql("alter role matriarch_admin \(lock)")
                    waitUntil("the standby refuses the role") { (try? b.open()) == nil }
                    #expect(try b.postgres.openSession(until: deadline).user == "The boss")
                    try b.perform(.configure(b.configuration(asPrimary: false)))
                    #expect(
                        try a.notes(of: [.tendSlots(SlotMaintenancePlan([]))]).joined().contains(
                            "can log in as"))
                    waitUntil("the standby takes the role") { (try? b.open()) != nil }
                }
                #expect(try files.map { try Files.readText($0) } == before)
                waitUntil("the way is closed again") { (try? a.open(["user": "The boss"])) == nil }

                // The primary is lost before it has repaired the role.
                try a.sql("alter role matriarch_admin nologin")
                waitUntil("the standby refuses the role") { (try? b.open()) == nil }
                try a.kill()
                try b.perform(.freeze)
                try b.arm()
                _ = try b.promote(PromotionPlan(timeline: 2, skip: []))
                try b.perform(.configure(b.configuration(asPrimary: true)))
                #expect(try b.sql("select current_user") == "matriarch_admin")
            }
        }
    }

    @Test(.requiresPostgres) func whenNoSuperuserCanLogInTheRemedyIsToldAndWorks() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                a.postgres.operatorRole = "postgres"
                try a.found()
                try a.sql("alter role postgres nologin")
                try a.sql("alter role matriarch_admin nologin")
                let report = a.report
                #expect(report.state == .primary && report.error?.contains("single-user mode") == true)
                try a.kill()
                // The command of docs/operate/databases.md.
                let remedy = """
                    echo 'alter role matriarch_admin superuser login' | "$0" --single -D "$1" \
                    -c synchronous_commit=local -c max_replication_slots=200 template1
                    """
                let (exit, _, error) = try ChildProcess.run(
                    "/bin/sh", ["-c", remedy, a.postgres.program("postgres"), a.postgres.dataDirectory],
                    environment: PostgresInstance.plainEnvironment, until: Deadline.after(.seconds(120)))
                #expect(exit.isSuccess, "\(error)")
                try a.arm()
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                #expect(try a.sql("select rolcanlogin from pg_roles where rolname = 'postgres'") == "f")
            }
        }
    }
}

extension Instance {
    func letsIn(_ role: String, _ password: String, to database: String = "postgres") -> Bool {
        (try? openRemote(role, password, ["dbname": database])) != nil
    }

    /// The primary's configuration after so many rotations of the operator's password.
    fileprivate func rotated(_ revision: Int, _ password: String) -> ManagedConfiguration {
        var configuration = configuration(asPrimary: true)
        configuration.credentials.operatorPassword = password
        configuration.security = SecurityConfiguration(key: String(repeating: "a", count: 64))
        configuration.security?.operatorPasswordRevision = revision
        return configuration
    }

    fileprivate func maintainAsNewAgent(_ configuration: ManagedConfiguration) throws -> [String] {
        try notes(
            of: [.configure(configuration), .tendSlots(SlotMaintenancePlan([]))], verified: OperationCache())
    }

    /// Carries orders out that must succeed, and returns what they report to the operator.
    fileprivate func notes(of orders: [PostgresOperation], verified: OperationCache? = nil) throws -> [String]
    {
        let notes = Mutex<[String]>([])
        let context = OperationContext(
            instance: postgres, guardEndpoint: guardEndpoint, verified: verified ?? self.verified,
            cancellation: Cancellation(),
            tell: { if case .note(let text) = $0 { notes.withLock { $0.append(text) } } },
            statusQuery: StatusQuery(postgres))
        for order in orders { try #require(context.outcome(of: order).result.failure == nil) }
        return notes.withLock { $0 }
    }
}
