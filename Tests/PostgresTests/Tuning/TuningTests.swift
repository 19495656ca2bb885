import Platform
import TestSupport
import Testing

@testable import Postgres

@Suite struct TuningTests {
    private func values(_ memory: Int, _ cores: Int, _ disk: Int, saving: Bool = false) -> [String: String] {
        let machine = MachineSize(memoryMegabytes: memory, cores: cores, diskMegabytes: disk)
        let values = TunedValues(machine: machine, connections: 100, savesSpace: saving).values
        return Dictionary(uniqueKeysWithValues: values.map { ($0.name, $0.value) })
    }

    @Test func theValuesFollowTheMachine() {
        let (small, large) = (values(256, 1, 1024), values(65536, 16, 1 << 20))
        let names = ["shared_buffers", "work_mem", "max_wal_size", "max_parallel_workers_per_gather"]
        #expect(names.map { small[$0] } == ["32MB", "2MB", "102MB", "0"])
        #expect(names.map { large[$0] } == ["16384MB", "64MB", "16384MB", "4"])
        #expect(values(65536, 16, 100_000, saving: true)["max_wal_size"] == "2000MB")
        #expect(
            [false, true].map { values(65536, 16, 100_000, saving: $0)["wal_compression"] } == [nil, "on"])
    }

    @Test func whatStandbysMustAgreeOnDoesNot() {
        let agreed = [
            "max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions",
            "max_locks_per_transaction",
        ]
        for name in agreed { #expect(values(256, 1, 1024)[name] == values(1 << 20, 256, 1 << 24)[name]) }
    }

    @Test func aFewMegabytesChangeNothing() {
        #expect([7930, 7950, 8192].map(MachineSize.rounded) == [7680, 8192, 8192])
        #expect([255, 256, 260].map(MachineSize.rounded) == [256, 256, 256])
    }

    @Test(arguments: [
        (
            "0::/a.slice/b.service\n",
            [
                "a.slice/memory.max": "268435456", "a.slice/b.service/memory.max": "max",
                "a.slice/b.service/cpu.max": "250000 100000", "a.slice/cpu.max": "max 100000",
            ]
        ),
        ("0::/not/visible\n", ["memory.high": "268435456", "cpuset.cpus": "0-1,7"]),
        (
            "4:memory:/docker/x\n3:cpu,cpuacct:/docker/x\n",
            [
                "memory/memory.limit_in_bytes": "268435456", "cpu,cpuacct/cpu.cfs_quota_us": "300000",
                "cpu,cpuacct/cpu.cfs_period_us": "100000",
            ]
        ),
    ])
    func theTightestLimitOfTheCgroupsCounts(_ membership: String, _ files: [String: String]) throws {
        let root = try TemporaryDirectory()
        for (name, text) in files {
            try Files.makeDirectories(Files.directory(of: root.file(name)), mode: 0o700)
            _ = try root.write(text + "\n", to: name)
        }
        let limits = CgroupLimits(membership: membership, root: root.path)
        #expect(limits.memoryBytes == 256 << 20 && limits.cores == 3)
    }
}
