internal import Glibc
internal import Platform

/// Gives the Postgres of a data directory an equal share of the processor, as on a machine of its own, and a
/// slow disk for its tables. The WAL's disk keeps its speed. It needs root, and cgroups of version 1.
public enum Throttle {
    private static let (processor, disk) = ("/sys/fs/cgroup/cpu/", "/sys/fs/cgroup/blkio/")
    /// The processes that write tables.
    private static let writers = ["checkpointer", "background writer", "startup"]

    public static var isPossible: Bool { [processor, disk].allSatisfy { access($0 + "tasks", W_OK) == 0 } }

    /// Holds for each later postmaster too, until the routine is stopped.
    public static func apply(to data: String, bytesPerSecond: Int) throws -> Routine {
        let group = name(of: data)
        let device = try Tool.run(["stat", "--printf=%Hd:%Ld", data])
        for root in [processor, disk] { try Files.makeDirectory(root + group) }
        try Files.overwrite(
            "\(disk)\(group)/blkio.throttle.write_bps_device", Array("\(device) \(bytesPerSecond)".utf8))
        return try Routine("throttle", state: Int32?.none) { known in
            pause(.milliseconds(100))
            guard let postmaster = PostmasterFile(in: data)?.pid, postmaster != known else { return }
            // A process may have ended meanwhile.
            func move(_ pid: Int32, to root: String) {
                try? Files.overwrite("\(root)\(group)/cgroup.procs", Array("\(pid)".utf8))
            }
            move(postmaster, to: processor)
            let isReady = PostmasterFile(in: data)?.isReady == true
            for child in (try? ProcessTable.children(of: postmaster)) ?? [] {
                move(child.pid, to: processor)
                let title = ProcessTable.title(of: child.pid)
                if writers.contains(where: { title.contains($0) }) { move(child.pid, to: disk) }
            }
            if isReady { known = postmaster }
        }
    }

    /// Gives the backends of this database the lowest priority. Hundreds of them on two cores would leave a
    /// walsender or a rewind far less time than on a server of their size.
    public static func lowerBackends(of database: String, in directories: [String]) throws -> Routine {
        try Routine("lower", state: Set<Int32>()) { lowered in
            pause(.milliseconds(500))
            let running = Set(((try? Files.list("/proc")) ?? []).compactMap { Int32($0) })
            lowered.formIntersection(running)
            for pid in running.subtracting(lowered)
            where ProcessTable.title(of: pid).contains(" \(database) ") {
                guard directories.contains(where: { ProcessTable.isIn($0, pid) }) else { continue }
                if setpriority(__priority_which_t(PRIO_PROCESS.rawValue), id_t(pid), 19) == 0 {
                    lowered.insert(pid)
                }
            }
        }
    }

    /// Removes the groups of a laboratory whose processes have ended.
    static func removeAll(below directory: String) throws {
        for root in [processor, disk, Scarcity.processGroups] {
            for group in try Files.listIfPresent(root) where group.hasPrefix(name(of: directory + "/")) {
                try until("\(root + group) is empty", within: .seconds(60)) { rmdir(root + group) == 0 }
            }
        }
    }

    static func name(of path: String) -> String { String(path.dropFirst().replacing("/", with: ".")) }
}
