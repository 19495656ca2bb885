import Config
import Control
import Glibc
import Platform
import TestSupport
import Testing

@testable import matriarchd

@Suite struct DisksTests {
    private static let root = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"

    private func table(_ points: String...) -> MountTable {
        let lines = points.enumerated().map {
            "\($0.offset + 2) 1 9:\($0.offset) / \($0.element) rw - xfs disk rw"
        }
        return MountTable(mountInfo: Self.root + lines.joined(separator: "\n"))
    }

    private func disks(in directory: TemporaryDirectory, data: String = "disk/postgres") -> DiskMountCheck {
        var configuration = Configuration(machine: LocalMachine.facts)
        configuration.dataDirectory = directory.file(data)
        configuration.stateDirectory = directory.file("state")
        return DiskMountCheck(configuration, file: directory.file("none"), directories: [directory.file(".")])
    }

    private func missing(_ disks: DiskMountCheck, mounted: MountTable, fstab: String = "") throws -> String? {
        try disks.missing(of: disks.places(), mounted: mounted, declared: MountTable(fstab: fstab))?.text
    }

    @Test func onlyRealDisksCountAsMounted() {
        let text = """
            2 1 8:1 /srv/own /srv/own rw - ext4 /dev/sda1 rw
            3 1 0:40 / /auto rw shared:1 - autofs systemd-1 rw
            4 1 8:16 / /my\\040disk rw shared:2 - xfs /dev/sdb rw
            5 1 8:1 /elsewhere /bound rw - ext4 /dev/sda1 rw
            """
        let table = MountTable(mountInfo: Self.root + text)
        #expect(table.points == ["/my disk", "/bound"])
        #expect(table.point(holding: "/bound/x") == "/bound" && table.point(holding: "/boundless") == nil)
    }

    @Test func fstabSpeaksForAnEmptyDirectoryAlsoBehindALink() throws {
        let directory = try TemporaryDirectory("disks")
        let point = MountTable.resolved(directory.file("mnt"))
        try #require(symlink("mnt/deep", directory.file("disk")) == 0)
        let disks = disks(in: directory)
        let line = "UUID=1\t\(point)/ ext4 nofail 0 2\n/swap none swap sw 0 0\n"
        #expect(try missing(disks, mounted: table(), fstab: line)?.contains("/etc/fstab") == true)
        #expect(try missing(disks, mounted: table(point), fstab: line) == nil)
        #expect(try missing(disks, mounted: table(), fstab: "#" + line) == nil)
        for path in ["mnt", "mnt/deep", "mnt/deep/postgres", "mnt/deep/postgres/base"] {
            try Files.makeDirectory(directory.file(path))
        }
        #expect(try missing(disks, mounted: table(), fstab: line) == nil)
    }

    @Test func theRecordCountsWhileTheSettingNamesThatDirectory() throws {
        let directory = try TemporaryDirectory("disks")
        let point = MountTable.resolved(directory.file("disk"))
        disks(in: directory).record { table(point) }
        #expect(try missing(disks(in: directory), mounted: table())?.contains(point) == true)
        #expect(try missing(disks(in: directory), mounted: table(point)) == nil)
        let moved = disks(in: directory, data: "elsewhere")
        #expect(try missing(moved, mounted: table()) == nil)
        moved.record { table() }
        #expect(try missing(disks(in: directory), mounted: table()) == nil)
    }
}
