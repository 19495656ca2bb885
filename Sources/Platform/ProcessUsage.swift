internal import CLinux
internal import Glibc

/// What this process costs.
public enum ProcessUsage {
    /// Time that all its threads have worked.
    public static var cpuNanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Memory that it has in use now; nil without /proc.
    public static var residentBytes: Int? {
        guard let text = try? Files.readText("/proc/self/statm", limit: 256),
            let pages = text.split(separator: " ").dropFirst().first.flatMap({ Int($0) })
        else { return nil }
        return pages * sysconf(Int32(_SC_PAGESIZE))
    }

    /// From now on large blocks go back to the kernel when they are freed, and threads share their heaps.
    ///
    /// Left alone, glibc takes the largest block freed so far for a usual size and keeps twice that for good
    /// (mallopt(3), M_MMAP_THRESHOLD): one WAL segment would triple the agent.
    public static func keepHeapSmall() { clinux_limit_heap(128 << 10, 2) }

    /// Returns free pages between blocks that are in use, which `free` keeps for good (malloc_trim(3)).
    public static func trimHeap() { clinux_trim_heap() }

    /// Allows this process as many descriptors as it may ask for.
    ///
    /// - Returns: how many it may have now; nil when that can't be told.
    @discardableResult
    public static func raiseDescriptorLimit() -> Int? {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return nil }
        var wanted = limit
        wanted.rlim_cur = wanted.rlim_max
        if setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &wanted) == 0 { limit = wanted }
        return Int(clamping: limit.rlim_cur)
    }
}
