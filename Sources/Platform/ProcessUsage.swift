internal import CLinux
internal import Glibc

/// Measures and tunes the resource usage of this process: CPU time, memory and file descriptors.
public enum ProcessUsage {
    /// The CPU time that all threads of this process have used, in nanoseconds.
    public static var cpuNanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// The resident memory (RSS) of this process in bytes, or nil if /proc cannot be read.
    public static var residentBytes: Int? {
        guard let text = try? Files.readText("/proc/self/statm", limit: 256),
            let pages = text.split(separator: " ").dropFirst().first.flatMap({ Int($0) })
        else { return nil }
        return pages * sysconf(Int32(_SC_PAGESIZE))
    }

    /// Configures malloc to return large blocks to the kernel when they are freed, and to share two arenas
    /// among all threads.
    ///
    /// By default, glibc raises its mmap threshold to the size of the largest block freed so far, and then
    /// retains up to twice that much free memory (mallopt(3), M_MMAP_THRESHOLD). Reading a single WAL segment
    /// would triple the agent's memory use.
    public static func keepHeapSmall() { clinux_limit_heap(128 << 10, 2) }

    /// Releases unused heap pages to the kernel (malloc_trim(3)). `free` alone never releases pages that lie
    /// between blocks that are still in use.
    public static func trimHeap() { clinux_trim_heap() }

    /// Whether this process can't open a file at this moment, because it or the machine has no free
    /// descriptor.
    public static var lacksDescriptors: Bool {
        let fd = open("/", O_RDONLY | O_CLOEXEC)
        if fd >= 0 { close(fd) }
        return fd < 0 && (errno == EMFILE || errno == ENFILE)
    }

    /// Raises this process's soft limit on open file descriptors to its hard limit.
    ///
    /// - Returns: The limit that is now in effect, or nil if the limit cannot be read.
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
