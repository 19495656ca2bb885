internal import Glibc
internal import Platform
internal import Supervision

/// The readiness check `space`. It fails if a file system that Postgres or the agent writes to has almost no
/// free bytes or inodes left. The setting `disk_read_only_at` takes effect much earlier, but it covers only
/// the disks that hold Postgres data.
enum SpaceCheck {
    private static let leastInodes: UInt64 = 32
    /// The free space that the disks for data and WAL must have. It equals two WAL segments of the default
    /// size.
    private static let leastDataBytes: UInt64 = 32 << 20
    /// The free space that the other file systems must have. It is enough for one of the agent's state files,
    /// or for one segment of dynamic shared memory.
    private static let leastOtherBytes: UInt64 = 1 << 20

    static func run(at instance: PostgresInstance, stateDirectory: String, _ report: inout ReadinessReport) {
        let others = [stateDirectory, instance.runtimeDirectory, "/dev/shm"]
        let needs = instance.dataPaths.map { ($0, leastDataBytes) } + others.map { ($0, leastOtherBytes) }
        // A tablespace that is being dropped may be missing for a moment. That raises no false alarm, because
        // a fault is reported only if a second run confirms it, and the tablespace is no longer listed by
        // then.
        if let path = instance.dataPaths.first(where: { access($0, W_OK) != 0 }) {
            let remedy = "mount the directory read-write, and make the user that runs Postgres its owner"
            return report.faults.append(
                ReadinessFault(.space, "\(path) is missing or read-only", remedy: remedy))
        }
        var unknown: SystemError?
        let lacks = needs.compactMap { path, bytes -> String? in
            let space: Files.FileSystemUsage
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
            ReadinessFault(.space, $0, remedy: DiagnosticFinding.fullDiskRemedy)
        }
        if fault == nil, let unknown { return report.unproven.append((.space, "\(unknown)")) }
        report.conclude(
            .space, fault.map { [$0] } ?? [],
            otherwise:
                "the file systems for data, WAL, agent state and shared memory have free space and inodes")
    }
}
