import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension ClusterNode {
    /// Gives the stopped node a C library of another version, which sorts text in reverse.
    fileprivate func installOtherLibrary(on machine: Machine) throws {
        let source = """
            #include <string.h>
            const char *gnu_get_libc_version(void) { return "9.9"; }
            int strcoll(const char *one, const char *other) { return strcmp(other, one); }
            int strcoll_l(const char *one, const char *other, locale_t locale) { return strcmp(other, one); }
            """
        try machine.write(source, to: preloadedLibrary + ".c")
        try Tool.run(["gcc", "-shared", "-fPIC", "-o", preloadedLibrary, preloadedLibrary + ".c"])
    }

    fileprivate func restartWithOtherLibrary(on machine: Machine) throws {
        try stop()
        try installOtherLibrary(on: machine)
        try start()
    }
}

extension RealPostgres {
    @Suite("Members that differ", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DifferingMemberTests {
        private static let fill =
            "insert into users select md5(g::text) from generate_series(1, 5000) g on conflict do nothing"

        /// Starts a cluster whose members have all checked a primary key on text.
        private func start(_ cluster: Cluster) throws -> (primary: ClusterNode, standbys: [ClusterNode]) {
            let members = try cluster.startUntilReady()
            try Session(members.primary.database, within: .seconds(10)).run(
                "create table users (name text primary key); " + Self.fill)
            try cluster.untilCheckPasses()
            return members
        }

        private func expectNoDuplicates(on primary: ClusterNode) throws {
            try Session(primary.database, within: .seconds(10)).run(Self.fill)
            #expect(
                try primary.value("set enable_indexonlyscan = off", "select count(*) from users") == "5000")
        }

        @Test("A standby that sorts differently serves no reads, and is not promoted though it has more WAL")
        func failover() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try start(cluster)
            let (other, equal) = (standbys[0], standbys[1])
            try other.restartWithOtherLibrary(on: cluster.machine)
            try cluster.until(.notReady(other, by: "collations"), within: Arena.timeout)
            try primary.expectEverywhere("public.users_pkey", of: other)
            #expect(try other.get("/replica").status == 503)
            #expect(try primary.command("switchover", "--to", other.name).status == 1)

            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            let walsender = try #require(
                try primary.value(
                    "select pid from pg_stat_replication where application_name like '%:\(equal.name):%'"
                ).flatMap { Int32($0) })
            kill(walsender, SIGSTOP)
            try Session(primary.database, within: .seconds(10)).run(
                "create table last as select generate_series(1, 100000) n")
            try [primary].losePower()
            let view = try cluster.until(
                .primary(isNot: primary.name), seenBy: standbys, within: Arena.timeout)
            try #require(view.primary == equal.name, "\(other.logTail())")
            #expect(try equal.value("select count(*) from last") == "100000")
            try expectNoDuplicates(on: equal)
            #expect(try equal.problems(ofKind: "reindex-needed").isEmpty)
        }

        @Test("The manual's upgrade of the operating system ends with intact indexes", .tags(.slow))
        func plannedUpgrade() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            let (former, standbys) = try start(cluster)
            for standby in standbys {
                try standby.restartWithOtherLibrary(on: cluster.machine)
                try cluster.until(.notReady(standby, by: "collations"), within: Arena.timeout)
            }
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            #expect(try former.command("switchover").error.contains("switchover --to"))
            let switchover = try former.order("switchover", "--to", standbys[0].name)
            #expect((switchover.output + switchover.error).contains("indexes must be rebuilt"))
            try cluster.until(.notReady(former, by: "collations"), within: Arena.timeout)
            try cluster.untilProblems("reindex-needed", count: 1)
            try former.restartWithOtherLibrary(on: cluster.machine)
            try cluster.until(.allReady, within: Arena.timeout)

            // The alarm follows the primary.
            try former.order("switchover", "--to", standbys[1].name)
            try cluster.until("the new primary has the alarm", within: Arena.timeout) {
                try former.problems(ofKind: "reindex-needed").map(\.member) == [standbys[1].name]
            }
            let check = try former.command("status", "--check")
            #expect(check.status == 1 && check.error.contains("public.users_pkey"), "\(check)")
            let session = try Session(standbys[1].database, within: .seconds(10))
            for statement in try former.problems(ofKind: "reindex-needed").flatMap(\.statements) {
                try session.run(statement)
            }
            try cluster.untilCheckPasses()
            try expectNoDuplicates(on: standbys[1])
        }

        @Test(
            "Other checksums raise an alarm and stop an upgrade, until the member is cloned", .tags(.upgrade))
        func checksums() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            let other = standbys[0]
            try other.stop()
            let program = other.postgresBin + "/pg_checksums"
            try Tool.run(cluster.machine.asPostgres + [program, "--disable", other.dataDirectory])
            try other.start()
            let alarm = try cluster.untilProblems("member-differs", count: 1)[0]
            #expect(alarm.cause.hasPrefix("\(other.name) has data_checksums off"))
            try cluster.until(.allReady, within: Arena.timeout)
            #expect(try primary.command("status", "--check").status == 1)
            let refused = try primary.command(NewPostgres.upgrade, within: .seconds(300))
            #expect(refused.status == 1 && refused.error.contains("data_checksums off"), "\(refused)")
            try primary.order("reinit", other.name)
            try cluster.untilCheckPasses()
            #expect(try other.value("show data_checksums") == "on")
        }
    }
}
