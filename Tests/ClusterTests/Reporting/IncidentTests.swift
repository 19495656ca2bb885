import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// Mistakes and faults of a first week, and whether the operator is told the truth about them.
    @Suite("Incidents", .requiresRoot, .requiresCluster) struct IncidentTests {
        private func single() throws -> (Cluster, ClusterNode) {
            let cluster = try Arena.makeCluster(nodes: 1, lease: Arena.longLease)
            return (cluster, cluster.nodes[0])
        }

        @Test("A failed call of the hook is a problem on every screen, and is repeated")
        func hook() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let pager = try Pager(of: cluster)
            let (primary, standbys) = try cluster.startUntilReady()
            let passed = try primary.command("alarms", "--test")
            #expect(passed.status == 0, "\(passed)")
            #expect(pager.calls.map(\.id).sorted() == cluster.nodes.map { "test/\($0.name)" })

            try pager.setBroken(true)
            let failed = try standbys[0].command("alarms", "--test")
            #expect(failed.status == 1 && failed.output.ranges(of: Pager.complaint).count == 3, "\(failed)")
            try standbys[1].losePower()
            try cluster.until("the failed call is shown", within: Arena.timeout) {
                try standbys[0].command("status").output.contains("`alarm member-lost`, the hook failed")
            }
            #expect(try !primary.command("checks", primary.name).output.contains("is executable"))
            try primary.signalAgent(SIGUSR2)
            try cluster.until("the new agent runs") { primary.log().ranges(of: " runs node=").count == 2 }
            try pager.setBroken(false)
            try cluster.until("the alarm is delivered", within: Arena.timeout) {
                pager.calls.contains { $0.kind == "member-lost" && $0.text.contains("sent late") }
            }
            try cluster.until("the problem is over") {
                try !primary.command("alarms").output.contains("hook")
            }
        }

        @Test("A slot is named before and after the limit invalidates it", .tags(.slow))
        func slot() throws {
            let (cluster, node) = try single()
            defer { _ = try? cluster.destroy() }
            let pager = try Pager(of: cluster)
            try cluster.start()
            try cluster.untilCheckPasses()
            let tested = try node.command("alarms", "--test", "--json")
            #expect(tested.output.contains(#/"result" ?: ?"passed"/#), "\(tested)")
            try node.order(
                "config", "set", "wal_level=logical", "max_slot_wal_keep_size=256MB")
            try node.order("restart")
            _ = try node.value(
                "create table t (a int)", "select pg_create_logical_replication_slot('feed', 'pgoutput')")
            func write(segments: Int) throws {
                for _ in 1...segments {
                    _ = try node.value("insert into t values (1)", "select pg_switch_wal()")
                }
            }
            func hear(_ call: String) throws {
                try cluster.until(call, within: Arena.timeout) {
                    pager.calls.contains { $0.description == call }
                }
            }
            try write(segments: 10)
            try cluster.until("status warns") {
                try node.command("status").output.contains("slot feed retains")
            }
            #expect(try node.command("alarms").status == 0)
            try write(segments: 4)
            try hear("alarm slot-at-risk/feed")
            try write(segments: 6)
            _ = try node.value("checkpoint")
            try hear("alarm slot-lost/feed")
            let doctor = try node.command("doctor").output
            #expect(
                doctor.ranges(of: "replication slot feed").count == 1 && doctor.contains("full copy"),
                "\(doctor)")
            _ = try node.value("select pg_drop_replication_slot('feed')")
            try hear("resolved slot-lost/feed")
        }

        @Test("`config apply` names all mistakes at once, and does no harm without a word")
        func apply() throws {
            let (cluster, node) = try single()
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.untilCheckPasses()
            let file = node.directory + "/cluster.conf"
            let mistakes = [
                "data_directory = '/x'", "hba_file = '/x'", "port = 5432", "work_mem = lots", "no_such = 1",
                "ssl_cert_file = '/etc/ssl/certs/ssl-cert-snakeoil.pem'", "include_dir = 'conf.d'",
                "shared_preload_libraries = 'missing'",
            ]
            try cluster.machine.write(
                (mistakes + ["jit = off", "ssl = on\n"]).joined(separator: "\n"), to: file)
            let refused = try node.command("config", "apply", file)
            let lines = refused.error.matches(of: #/cluster\.conf:(\d+):/#).map { Int($0.1) }
            #expect(refused.status == 1 && lines == Array(1...mistakes.count), "\(refused)")

            try node.order("config", "set", "work_mem=16MB", "app.token=sesame")
            try cluster.machine.write("# Nothing was exported.\n", to: file)
            let empty = try node.command("config", "apply", file, "--yes")
            #expect(empty.status == 1 && empty.error.contains("has no settings"), "\(empty)")
            try cluster.machine.write("jit = off\n", to: file)
            let asked = try node.commandAtTerminal(["config", "apply", file])
            #expect(asked.status == 1 && asked.output.contains("Type yes"), "\(asked)")
            let scripted = try node.command("config", "apply", file)
            #expect(scripted.status == 1 && scripted.error.contains("pass --yes"), "\(scripted)")
            #expect(try node.order("config", "export").output.contains("16MB"))
            let applied = try node.order("config", "apply", file, "--yes", "--json")
            #expect(applied.error.contains("they are reset: app.token"), "\(applied)")
            #expect(!"\([asked, scripted, applied])".contains("sesame"))
            let events = try node.order("events").output
            #expect(events.contains("work_mem: '16MB' → not set") && !events.contains("sesame"), "\(events)")
            #expect(try node.command("doctor").output.contains("takes no backups"))
        }

        @Test(
            "When archiving hangs, the error of an earlier incident is not given as the cause", .tags(.slow))
        func archiveError() throws {
            let (cluster, node) = try single()
            defer { _ = try? cluster.destroy() }
            let mode = cluster.directory + "/shared/archive-mode"
            try cluster.machine.write("", to: mode)
            try cluster.wrapPgBackRest(
                cluster.machine.pgBackRest,
                in: """
                    case "$*" in *"archive-push pg_wal"*)
                        grep -q refuse \(mode) && { echo "ERROR: [103]: the key was revoked"; exit 103; }
                        while grep -q hang \(mode); do sleep 0.2; done
                    esac
                    """)
            try cluster.start()
            try cluster.untilCheckPasses()
            let configure = ["backup", "configure", "--repository", cluster.directory + "/shared/repository"]
            try node.demand(configure, within: Arena.timeout)
            try cluster.machine.write("refuse", to: mode)
            _ = try node.value("create table t ()", "select pg_switch_wal()")
            try cluster.until("the error is shown", within: Arena.timeout) {
                try node.command("status").output.contains("revoked")
            }
            try cluster.machine.write("", to: mode)
            try node.demand(configure, within: Arena.timeout)
            try cluster.machine.write("hang", to: mode)
            let hung = try node.command(configure, within: .seconds(180))
            try cluster.machine.write("", to: mode)
            #expect(
                hung.error.contains("no WAL segment reached") && !hung.error.contains("revoked"), "\(hung)")
        }

        @Test("A switchover names the index build that it cuts, and doctor the invalid index", .tags(.slow))
        func index() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            _ = try primary.value(
                "create table t as select generate_series(1, 10000) i",
                "create function slow(int) returns int immutable language plpgsql "
                    + "as 'begin perform pg_sleep(1); return $1; end'")
            let build = try Routine("index", state: false) { [door = primary.entrance] isDone in
                guard !isDone else { return pause(.milliseconds(100)) }
                isDone = true
                // The switchover ends this session with an error.
                _ = try? Session(door, within: .seconds(10))
                    .run("create index concurrently t_slow on t (slow(i))", within: .seconds(120))
            }
            defer { build.stop() }
            try cluster.until("the dry run names the build") {
                let plan = try standbys[0].order("switchover", "--dry-run")
                return (plan.output + plan.error).contains("cuts CREATE INDEX CONCURRENTLY")
            }
            #expect(try !primary.command("doctor").output.contains("t_slow"))
            try primary.order("switchover")
            let doctor = try primary.command("doctor").output
            #expect(doctor.contains("reindex index concurrently public.t_slow"), "\(doctor)")
        }
    }
}
