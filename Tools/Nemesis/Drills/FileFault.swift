internal import Lab
internal import Platform

/// What happens to an operation of the agent on a file.
enum FileFault: String, CaseIterable {
    /// It fails with EIO.
    case eio
    /// The agent is killed just before it changes a file.
    case kill
    /// A read or a write transfers only half of the bytes.
    case short
}

/// Makes each file operation of the agents fail once, by a preloaded library.
///
/// An operation is a call with its stack. The library meets an operation for the first time in a step if it
/// can create a file of that name in `directory`.
struct FileFaultInjector {
    /// A round strikes one of so many shares of the operations, so that it stays short.
    static let shares = 16

    private let directory: String
    private let machine: Machine

    /// Call it before the nodes start.
    init(_ fault: FileFault, share: Int, in cluster: Cluster) throws {
        (directory, machine) = (cluster.directory + "/file-faults", cluster.machine)
        try machine.makeDirectory(directory, mode: 0o755)
        try machine.write(Self.source, to: directory + ".c")
        let shares = fault == .short ? 1 : fault == .kill ? Self.shares / 2 : Self.shares
        for node in cluster.nodes {
            let names = [
                "DIRECTORY=\"\(directory)\"", "NODE=\"\(node.directory)\"",
                "FAULT='\(fault.rawValue.prefix(1))'",
                "SHARES=\(shares)", "SHARE=\(share % shares)",
            ]
            try Tool.run(
                ["gcc", "-shared", "-fPIC", "-o", node.preloadedLibrary, directory + ".c"]
                    + names.map { "-D" + $0 })
        }
    }

    /// How many operations have failed so far.
    var count: Int { get throws { try Files.list(directory).count } }

    /// From now on, the operations of the agents on `nodes` fail. Those that failed in another step fail
    /// again.
    func arm(_ nodes: [ClusterNode], step: String) throws {
        for node in nodes { try Files.replaceLink(node.directory + "/step", to: step) }
    }

    func disarm(_ nodes: [ClusterNode]) throws {
        for node in nodes { try Files.removeDurably(node.directory + "/step") }
    }

    private static let source = #"""
        #define _GNU_SOURCE
        #include <dirent.h>
        #include <dlfcn.h>
        #include <errno.h>
        #include <execinfo.h>
        #include <fcntl.h>
        #include <signal.h>
        #include <stdarg.h>
        #include <stdio.h>
        #include <string.h>
        #include <sys/auxv.h>
        #include <sys/stat.h>
        #include <sys/syscall.h>
        #include <unistd.h>

        enum { LOOKS = 0, CHANGES = 1, TRANSFERS = 2 };

        static int is_below(const char *path, const char *top) { return !strncmp(path, top, strlen(top)); }

        static int strikes(const char *call, int kind, const char *path, int fd) {
            char step[32] = "", file[512] = "", name[700];
            if (FAULT == 'k' && !(kind & CHANGES) || FAULT == 's' && !(kind & TRANSFERS)) return 0;
            if (strcmp(program_invocation_short_name, "matriarchd")) return 0;
            if (syscall(SYS_readlinkat, AT_FDCWD, NODE "/step", step, sizeof step - 1) < 0) return 0;
            if (!path) {
                snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
                syscall(SYS_readlinkat, AT_FDCWD, name, file, sizeof file - 1);
                path = file;
            }
            if (!is_below(path, NODE "/data") && !is_below(path, NODE "/state")) return 0;
            void *frames[24];
            unsigned long hash = 0, base = getauxval(AT_PHDR);
            for (int index = backtrace(frames, 24); index-- > 0;) {
                unsigned long offset = (unsigned long)frames[index] - base;
                if (offset < 1 << 28) hash = (hash ^ offset) * 0x100000001b3;
            }
            if ((hash >> 20) % SHARES != SHARE) return 0;
            snprintf(name, sizeof name, DIRECTORY "/%s-%s-%lx", step, call, hash);
            int mark = syscall(SYS_openat, AT_FDCWD, name, O_CREAT | O_EXCL | O_CLOEXEC, 0644);
            if (mark < 0) return 0;
            close(mark);
            int length = snprintf(name, sizeof name, "file fault: %s %.500s\n", call, path);
            syscall(SYS_write, 2, name, length);
            if (FAULT == 'k') kill(getpid(), SIGKILL);
            return 1;
        }

        #define NEXT(call) ({ static void *next; \
            (__typeof__(&call))(next ?: (next = dlsym(RTLD_NEXT, #call))); })
        #define CALL(call, kind, path, fd, failure, ...) { \
            int before = errno, isStruck = strikes(#call, kind, path, fd); \
            errno = isStruck ? EIO : before; \
            return isStruck ? failure : NEXT(call)(__VA_ARGS__); }
        #define TRANSFER(call, kind, ...) { \
            if (FAULT != 's') CALL(call, kind, NULL, fd, -1, fd, bytes, count, ##__VA_ARGS__) \
            if (count > 1 && strikes(#call, TRANSFERS, NULL, fd)) count /= 2; \
            return NEXT(call)(fd, bytes, count, ##__VA_ARGS__); }

        int open(const char *path, int flags, ...) {
            va_list rest;
            va_start(rest, flags);
            int mode = va_arg(rest, int);
            va_end(rest);
            CALL(open, flags & (O_CREAT | O_TRUNC) ? CHANGES : LOOKS, path, 0, -1, path, flags, mode)
        }
        DIR *opendir(const char *path) CALL(opendir, LOOKS, path, 0, NULL, path)
        struct dirent *readdir(DIR *list) CALL(readdir, LOOKS, NULL, dirfd(list), NULL, list)
        int stat(const char *path, struct stat *status) CALL(stat, LOOKS, path, 0, -1, path, status)
        int lstat(const char *path, struct stat *status) CALL(lstat, LOOKS, path, 0, -1, path, status)
        int fstat(int fd, struct stat *status) CALL(fstat, LOOKS, NULL, fd, -1, fd, status)
        int access(const char *path, int mode) CALL(access, LOOKS, path, 0, -1, path, mode)
        ssize_t readlink(const char *path, char *text, size_t size)
            CALL(readlink, LOOKS, path, 0, -1, path, text, size)
        ssize_t read(int fd, void *bytes, size_t count) TRANSFER(read, LOOKS)
        ssize_t pread(int fd, void *bytes, size_t count, off_t at) TRANSFER(pread, LOOKS, at)
        ssize_t write(int fd, const void *bytes, size_t count) TRANSFER(write, CHANGES)
        ssize_t pwrite(int fd, const void *bytes, size_t count, off_t at) TRANSFER(pwrite, CHANGES, at)
        int fsync(int fd) CALL(fsync, CHANGES, NULL, fd, -1, fd)
        int fdatasync(int fd) CALL(fdatasync, CHANGES, NULL, fd, -1, fd)
        int ftruncate(int fd, off_t size) CALL(ftruncate, CHANGES, NULL, fd, -1, fd, size)
        int rename(const char *old, const char *new) CALL(rename, CHANGES, old, 0, -1, old, new)
        int link(const char *old, const char *new) CALL(link, CHANGES, new, 0, -1, old, new)
        int symlink(const char *target, const char *path) CALL(symlink, CHANGES, path, 0, -1, target, path)
        int unlink(const char *path) CALL(unlink, CHANGES, path, 0, -1, path)
        int mkdir(const char *path, mode_t mode) CALL(mkdir, CHANGES, path, 0, -1, path, mode)
        int rmdir(const char *path) CALL(rmdir, CHANGES, path, 0, -1, path)
        """#
}
