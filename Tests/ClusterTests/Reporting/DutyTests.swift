import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("The duties of a primary", .tags(.slow), .requiresRoot, .requiresCluster) struct DutyTests {
        private func expect(_ check: String, of node: ClusterNode, is result: String, _ cluster: Cluster)
            throws
        {
            try cluster.until("the check \(check) of \(node.name) is \(result)", within: Arena.timeout) {
                let words = try node.command("checks", "--now").output.split(whereSeparator: \.isWhitespace)
                return words.joined(separator: " ").contains("\(node.name) readiness \(check) \(result)")
            }
        }

        @Test("A standby that could not archive is not ready, unless no member could")
        func archive() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let mark = cluster.directory + "/shared/broken"
            try cluster.machine.write("none\n", to: mark)
            try cluster.wrapPgBackRest(
                cluster.machine.pgBackRest,
                in: "if echo \"$*\" | grep -qf \(mark); then echo 'ERROR: no route' >&2; exit 49; fi")
            let (primary, standbys) = try cluster.startUntilReady()
            try cluster.configureBackups(Cluster.noSchedule)
            try expect("archive", of: standbys[0], is: "passing", cluster)
            try cluster.machine.write("/\(standbys[0].name)/\n", to: mark)
            try expect("archive", of: standbys[0], is: "failing", cluster)
            try cluster.until(.notReady(standbys[0], by: "archive"), within: Arena.timeout)
            try primary.expectEverywhere("no route", of: standbys[0])
            try cluster.machine.write("repo-ls\n", to: mark)
            try expect("archive", of: standbys[0], is: "not checked", cluster)
            try cluster.untilCheckPasses()
        }

        @Test("Hook, slots, publishers and an own archiver are tried, and what can't be is not proven")
        func others() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            let (broken, sound) = (standbys[0], standbys[1])
            try primary.order("config", "set", "archive_command=test -n %f")
            try expect("archive", of: sound, is: "not checked", cluster)
            let lock = try Session(primary.database, within: Arena.timeout)
            try lock.run("create database closed")
            try cluster.untilCheckPasses()
            try lock.run("begin; alter database closed rename to shut")
            try expect("libraries", of: primary, is: "not checked", cluster)
            try lock.run("rollback")

            _ = try primary.value(
                "create subscription feed connection 'host=\(sound.address) port=5434' "
                    + "publication p with (connect = false)",
                "alter subscription feed enable")
            let rule = "add table ip duty; add chain ip duty out { type filter hook output priority 0; }; "
            try cluster.run(["nft", rule + "add rule ip duty out tcp dport 5434 drop"], inNetworkOf: broken)
            try broken.configure(["hook_command": "/nowhere/hook"])
            try broken.signalAgent(SIGHUP)
            _ = try broken.value(
                "alter system set archive_command = '/nowhere/push %p'", "select pg_reload_conf()")
            for check in ["subscriptions", "hook", "archive"] {
                try expect(check, of: broken, is: "failing", cluster)
            }

            _ = try primary.value("alter system set wal_level = logical")
            try primary.order("restart")
            // A standby would otherwise repair that by a restart.
            try primary.order("pause")
            _ = try primary.value("select pg_create_logical_replication_slot('audit', 'pgoutput')")
            try expect("slots", of: sound, is: ChosenPostgres.major < 19 ? "failing" : "passing", cluster)
        }
    }
}
