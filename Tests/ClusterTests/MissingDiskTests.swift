import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("A disk that is missing at boot", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct MissingDiskTests {
        /// A directory that stands for a disk, and is bound to a mount point in a node's directory.
        private struct Disk {
            let point: String
            private var content: String { point + ".content" }

            init(_ name: String, of node: HerdNode) throws {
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
        private func makeHerd(nodes: Int) throws -> Herd {
            let options = Herd.Options(nodes: nodes, settings: ["lease_duration": "2s"])
            return try Herd(options, programs: Programs(directory: BuiltPrograms.directory))
        }

        private func expectWaiting(_ node: HerdNode, for disk: Disk, _ herd: Herd) throws {
            let reason = "no disk is mounted at \(disk.point),"
            try herd.until("\(node.name) says why it waits, or uses the wrong disk") {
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

        private func treasure(_ herd: Herd) throws -> String? {
            try herd.until(herd.isWhole, within: Arena.patience)
            return try Session(herd.primary().entrance, within: Arena.patience).value("table treasure")
        }

        @Test("All three wait instead of founding a cluster; a new disk, or none, is a way on for one")
        func stateAndData() throws {
            let herd = try makeHerd(nodes: 3)
            defer { _ = try? herd.destroy() }
            let disks = try herd.nodes.map { try Disk("disk", of: $0) }
            for (node, disk) in zip(herd.nodes, disks) {
                try node.configure([
                    "data_directory": disk.point + "/postgres", "state_directory": disk.point + "/state",
                ])
            }
            try herd.start()
            try herd.until(herd.bearsALoss, within: Arena.patience)
            try Session(herd.primary().entrance, within: Arena.patience).run(
                "create table treasure as select 42")
            for node in herd.nodes { try node.losePower() }
            for disk in disks { try disk.unmount() }
            for node in herd.nodes { try node.returnPower() }
            for (node, disk) in zip(herd.nodes, disks) { try expectWaiting(node, for: disk, herd) }
            #expect(try herd.nodes[0].stop() == .status(0))
            try herd.nodes[0].start()
            for disk in disks { try disk.mount() }
            #expect(try treasure(herd) == "42")

            let primary = try herd.primary().name
            let (node, disk) = try #require(zip(herd.nodes, disks).first { $0.0.name != primary })
            for isReplaced in [true, false] {
                try node.losePower()
                try disk.unmount()
                try disk.wipe()
                try node.returnPower()
                try expectWaiting(node, for: disk, herd)
                if isReplaced { try disk.mount() } else { try node.forgetDisks() }
                #expect(try treasure(herd) == "42")
            }
        }

        @Test("Only the data, only the WAL, or only a tablespace is on the missing disk")
        func parts() throws {
            let herd = try makeHerd(nodes: 1)
            defer { _ = try? herd.destroy() }
            let node = herd.nodes[0]
            let disks = try ["big", "fast", "space"].map { try Disk($0, of: node) }
            try node.configure([
                "data_directory": disks[0].point + "/postgres", "wal_directory": disks[1].point + "/wal",
            ])
            try herd.start()
            try herd.until(herd.isWhole, within: Arena.patience)
            let session = try Session(node.entrance, within: Arena.patience)
            try session.run("create tablespace space location '\(disks[2].point)'")
            try session.run("create table treasure tablespace space as select 42")
            try herd.until("the tablespace's disk is recorded") {
                try Files.list(node.directory).filter { $0.hasSuffix(".disks") }
                    .contains { try Files.readText("\(node.directory)/\($0)").contains(disks[2].point) }
            }
            for disk in disks {
                try node.losePower()
                try disk.unmount()
                try node.returnPower()
                try expectWaiting(node, for: disk, herd)
                try disk.mount()
                #expect(try treasure(herd) == "42")
            }
        }
    }
}
