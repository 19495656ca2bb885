import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct LocalSocketTests {
    @Test(.requiresPostgres) func theOperatorOfANewClusterLogsInThroughALinkWithoutAPassword() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let usual = a.directory.file("usual")
                try Files.makeDirectory(usual)
                try SocketLinks(to: a.postgres, in: usual).keep(ports: [5432])
                let (role, socket) = (Instance.credentials.operatorRole, ["host": usual, "port": "5432"])
                #expect(a.refusal(of: role, "wrong", socket).contains("password authentication failed"))

                var configuration = a.configuration(with: nil)
                configuration.hasPeerOperator = true
                try a.perform(.configure(configuration))
                _ = try waitFor("peer is in force") {
                    a.refusal(of: role, "wrong", socket) == "" ? true : nil
                }
                #expect(a.refusal(of: role, "wrong").contains("password authentication failed"))
                #expect(AccessFileGenerator.adminRole(of: a.postgres) == Instance.credentials.adminRole)

                configuration.security?.access = try .checked(rules: "local all all md5", ident: "")
                try a.perform(.configure(configuration))
                #expect(a.refusal(of: role, "wrong", socket).contains("password authentication failed"))
            }
        }
    }

    @Test func anotherServersSocketIsLeftAloneAndOutdatedLinksGo() throws {
        let room = try TemporaryDirectory("links")
        let instance = PostgresInstance(
            dataDirectory: "/data", binDirectory: "/bin", runtimeDirectory: "/ours", socketDirectory: "/ours",
            port: 5433, listenAddresses: "", clusterName: "main", adminRole: "admin")
        func path(_ port: Int) -> String { room.file(".s.PGSQL.\(port)") }
        let other = try Sockets.listen(on: .unix(path(1)))
        defer { close(other) }
        close(try Sockets.listen(on: .unix(path(2))))
        try Files.replaceLink(path(4), to: "/theirs/.s.PGSQL.4")
        let links = SocketLinks(to: instance, in: room.path)
        try links.keep(ports: [1, 2, 3])
        let socket = "/ours/.s.PGSQL.5433"
        #expect((1...3).map { Files.target(of: path($0)) } == [nil, socket, socket])
        try links.keep(ports: [3])
        #expect((1...4).map { Files.exists(path($0)) } == [true, false, true, true])
    }
}
