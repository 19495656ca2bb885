import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Users and what they were granted, on real Postgres.
@Suite struct AccountTests {
    @Test(.requiresPostgres) func aUserIsDroppedThoughMoreDatabasesKnowHimThanSessionsAreLeft() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create role app")
                for name in (1...6).map({ "d\($0)" }) {
                    try a.sql("create database \(name)")
                    let grant = "grant usage on schema public to app"
                    _ = try a.open(["dbname": name]).query(grant, until: Deadline.after(.seconds(5)))
                }
                let others = try a.takeSessions(leaving: 5)
                let accounts = try AccountManager(
                    a.postgres.clientParameters, neededRoles: [], loginTime: .seconds(10))
                _ = try accounts.dropUser("app")
                #expect(try a.sql("select count(*) from pg_roles where rolname = 'app'") == "0")
                withExtendedLifetime(others) {}
            }
        }
    }

    @Test(.requiresPostgres) func onlyANewClusterKeepsApplicationsOutOfEachOthersDatabases() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let client = try AccountManager(
                    a.postgres.clientParameters, neededRoles: [], loginTime: .seconds(10))
                _ = try client.attach("open", isSuperuser: false)
                var configuration = a.configuration(asPrimary: true)
                configuration.security = SecurityConfiguration(key: String(repeating: "a", count: 64))
                configuration.security?.isolatesApplications = true
                try a.perform(.configure(configuration))
                let blog = try client.attach("blog", isSuperuser: false)
                // What an attempt leaves that broke off.
                try a.sql("create role shop_detached")
                try a.sql("create database shop owner shop_detached allow_connections false")
                let shop = try #require(a.asAgent(AccountRequest(.attach, "shop")).password)
                #expect(
                    ["shop", "open", "blog"].filter { a.letsIn("shop", shop, to: $0) } == ["shop", "open"])
                #expect(["shop", "blog"].filter { a.letsIn("blog", blog, to: $0) } == ["blog"])

                try a.sql("grant connect on database shop to blog")
                for action in [AccountRequest.Action.detach, .attach] {
                    #expect(a.asAgent(AccountRequest(action, "shop")).error == nil)
                    #expect(a.letsIn("blog", blog, to: "shop"))
                }
                let listed = a.asAgent(AccountRequest(.listDatabases)).databases.first { $0.name == "shop" }
                #expect(listed?.users == ["blog", "matriarch_admin", "postgres", "shop"])
            }
        }
    }

    @Test(.requiresPostgres) func accessRulesAndADroppedOperatorStopNoCommand() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                for role in ["anna", "ben"] { try a.sql("create role \(role) login") }
                let path = AccessFileGenerator.hbaFile(a.postgres)
                try Files.replace(path, try Files.readText(path) + "host all anna,ben all scram-sha-256\n")
                let client = try AccountManager(
                    a.postgres.clientParameters, neededRoles: [], loginTime: .seconds(10))
                _ = try client.dropUser("anna")
                let refusal = #expect(throws: PostgresError.self) { try client.dropUser("repluser") }
                #expect(refusal?.message.contains("needs that role") == true)
                #expect(a.asAgent(AccountRequest(.dropUser, "ben")).error == nil)
                #expect(a.asAgent(AccountRequest(.dropUser, "postgres")).error?.kind == .refused)
                try a.sql("drop role postgres")
                #expect(a.asAgent(AccountRequest(.createDatabase, "wiki")).error == nil)
                #expect(a.asAgent(AccountRequest(.createDatabase, "wiki")).error?.state == SQLState("42P04"))
            }
        }
    }
}

extension Instance {
    /// As the agent of a new cluster.
    fileprivate func asAgent(_ request: AccountRequest) -> AccountOutcome {
        let accounts = LocalAccountExecutor(postgres, Self.credentials, isolatesApplications: true)
        #expect(accounts.connect() == nil)
        return accounts.perform(request)
    }
}
