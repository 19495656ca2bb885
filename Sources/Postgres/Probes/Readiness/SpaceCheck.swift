internal import Glibc
internal import Platform
internal import Supervision

/// The check `space`: no file system that Postgres or the agent writes to is at its end, in bytes or inodes.
/// `disk_read_only_at` acts much earlier, but only on the disks with data.
enum SpaceCheck {
    private static let leastInodes: UInt64 = 32
    /// Two WAL segments of the usual size.
    private static let leastDataBytes: UInt64 = 32 << 20
    /// A state file, or one segment of dynamic shared memory.
    private static let leastOtherBytes: UInt64 = 1 << 20

    static func run(at instance: PostgresInstance, stateDirectory: String, _ report: inout ReadinessReport) {
        let others = [stateDirectory, instance.runtimeDirectory, "/dev/shm"]
        let needs = instance.dataPaths.map { ($0, leastDataBytes) } + others.map { ($0, leastOtherBytes) }
        // A tablespace that is being dropped is gone from the next round, which confirms a fault.
        if let path = instance.dataPaths.first(where: { access($0, W_OK) != 0 }) {
            let remedy = "mount the directory read-write, and make the user that runs Postgres its owner"
            return report.faults.append(
                ReadinessFault(.space, "\(path) is missing or read-only", remedy: remedy))
        }
        var unknown: SystemError?
        let lacks = needs.compactMap { path, bytes -> String? in
            let space: Files.Space
            do throws(SystemError) { space = try Files.space(at: path) } catch {
                unknown = error
                return nil
            }
            guard space.total > 0 else { return nil }
            if space.usedInodes > 0, space.freeInodes < leastInodes {
                return "the file system of \(path) has only \(space.freeInodes) free inodes"
            }
            return space.free < bytes
                ? "the file system of \(path) has only \(space.free >> 10) kB free" : nil
        }
        let fault = lacks.first.map {
            ReadinessFault(.space, $0, remedy: Finding.fullDiskRemedy)
        }
        if fault == nil, let unknown { return report.unproven.append((.space, "\(unknown)")) }
        report.conclude(
            .space, fault.map { [$0] } ?? [],
            otherwise:
                "the file systems for data, WAL, agent state and shared memory have free space and inodes")
    }
}
