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
        let lacks = needs.lazy.compactMap { path, bytes -> String? in
            guard let space = try? Files.space(at: path), space.total > 0 else { return nil }
            if space.usedInodes > 0, space.freeInodes < leastInodes {
                return "the file system of \(path) has \(space.freeInodes) free inodes"
            }
            return space.free < bytes ? "the file system of \(path) has \(space.free >> 10) kB free" : nil
        }
        let fault = lacks.first.map {
            ReadinessFault(.space, $0, remedy: "remove files there, or enlarge it")
        }
        report.conclude(
            .space, fault.map { [$0] } ?? [],
            otherwise: "data, WAL, state and shared memory have bytes and inodes left")
    }
}
