import Glibc
import Platform
import TestSupport
import Testing

@testable import Postgres

struct TrialServerTests {
    @Test(.requiresPostgres) func oneThatHasToBeKilledLeavesNothing() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let server = TrialServer(a.postgres, within: .seconds(60))
                var (segment, maps, processes) = (Int32?.none, "", [ProcessTable.Entry]())
                try server.inDirectory { directory in
                    for name in ["postgresql.conf", "pg_hba.conf"] {
                        try Files.replace(
                            "\(directory)/\(name)", name == "pg_hba.conf" ? "local all all reject\n" : "")
                    }
                    _ = try server.run(in: directory, []) {
                        guard let lock = PostmasterFile(in: directory), let pid = lock.pid else { return }
                        segment = lock.sharedMemoryID
                        maps = (try? Files.readText("/proc/\(pid)/maps", limit: 1 << 20)) ?? ""
                        processes = (try? ProcessTable.processes(inDirectory: directory)) ?? []
                        kill(pid, SIGSTOP)
                    }
                }
                #expect(maps.contains("SYSV") && !maps.contains("/dev/shm/PostgreSQL."))
                var status = shmid_ds()
                #expect(shmctl(try #require(segment), IPC_STAT, &status) == -1)
                #expect(processes.count > 1)
                #expect(processes.allSatisfy { ProcessTable.entry($0.pid)?.state ?? "Z" == "Z" })
            }
        }
    }
}
