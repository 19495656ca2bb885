import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A disk that is missing at boot", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct MissingDiskTests {
        /// A directory that stands for a disk, and is bound to a mount point in a node's directory.
        private struct Disk {
            let point: String
            private var content: String { point + ".content" }

            init(_ name: String, of node: ClusterNode) throws {
                point = "\(node.directory)/\(name)"
                for path in [point, content] { try Machine().makeDirectory(path) }
                try mount()
            }

            func mount() throws { try Tool.run(["mount", "--bind", content, point]) }
            func unmount() throws { try Tool.run(["umount", "--lazy", point]) }

            func wipe() throws {
                try Tool.run(["rm", "-rf", content])
                try Machine().makeDirectory(content)
            }
        }

        /// Without volumes, whose mount namespaces would not see a later mount.
        private func makeCluster(nodes: Int) throws -> Cluster {
            let options = Cluster.Options(nodes: nodes, settings: ["lease_duration": "2s"])
            return try Cluster(options, programs: Programs(directory: BuiltPrograms.directory))
        }

        private func expectWaiting(_ node: ClusterNode, for disk: Disk, _ cluster: Cluster) throws {
            let reason = "no disk is mounted at \(disk.point),"
            try cluster.until("\(node.name) says why it waits, or uses the wrong disk") {
                try !Files.list(disk.point).isEmpty
                    || node.command("status", "--json").output.contains(reason)
            }
            try #require(try Files.list(disk.point) == [])
            #expect(node.log().contains(reason))
            #expect(try node.command("status").output.contains(disk.point))
            #expect(try node.command("status", "--check").status == 1)
            let doctor = try node.command("doctor")
            #expect(doctor.status == 1 && doctor.output.contains(disk.point), "\(doctor.output)")
            #expect(try node.get("/primary").status == 503)
        }

        private func treasure(_ cluster: Cluster) throws -> String? {
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            return try Session(cluster.primary().entrance, within: Arena.timeout).value("table treasure")
        }

        @Test("All three wait instead of bootstrapping; a new disk, or none, is a way on for one")
        func stateAndData() throws {
            let cluster = try makeCluster(nodes: 3)
            defer { _ = try? cluster.destroy() }
            let disks = try cluster.nodes.map { try Disk("disk", of: $0) }
            for (node, disk) in zip(cluster.nodes, disks) {
                try node.configure([
                    "data_directory": disk.point + "/postgres", "state_directory": disk.point + "/state",
                ])
            }
            try cluster.start()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try Session(cluster.primary().entrance, within: Arena.timeout).run(
                "create table treasure as select 42")
            try cluster.nodes.losePower()
            for disk in disks { try disk.unmount() }
            for node in cluster.nodes { try node.returnPower() }
            for (node, disk) in zip(cluster.nodes, disks) { try expectWaiting(node, for: disk, cluster) }
            #expect(try cluster.nodes[0].stop() == .status(0))
            try cluster.nodes[0].start()
            for disk in disks { try disk.mount() }
            #expect(try treasure(cluster) == "42")

            let primary = try cluster.primary().name
            let (node, disk) = try #require(zip(cluster.nodes, disks).first { $0.0.name != primary })
            for isReplaced in [true, false] {
                try node.losePower()
                try disk.unmount()
                try disk.wipe()
                try node.returnPower()
                try expectWaiting(node, for: disk, cluster)
                if isReplaced { try disk.mount() } else { try node.forgetDisks() }
                #expect(try treasure(cluster) == "42")
            }
        }

        @Test("Only the data, only the WAL, or only a tablespace is on the missing disk")
        func parts() throws {
            let cluster = try makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            let node = cluster.nodes[0]
            let disks = try ["big", "fast", "space"].map { try Disk($0, of: node) }
            try node.configure([
                "data_directory": disks[0].point + "/postgres", "wal_directory": disks[1].point + "/wal",
            ])
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let session = try Session(node.entrance, within: Arena.timeout)
            try session.run("create tablespace space location '\(disks[2].point)'")
            try session.run("create table treasure tablespace space as select 42")
            try cluster.until("the tablespace's disk is recorded") {
                try Files.list(node.directory).filter { $0.hasSuffix(".disks") }
                    .contains { try Files.readText("\(node.directory)/\($0)").contains(disks[2].point) }
            }
            for disk in disks {
                try node.losePower()
                try disk.unmount()
                try node.returnPower()
                try expectWaiting(node, for: disk, cluster)
                try disk.mount()
                #expect(try treasure(cluster) == "42")
            }
        }
    }
}
