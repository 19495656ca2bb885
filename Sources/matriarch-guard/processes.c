// Reads the state of the guard's descendants, which are the Postgres processes, from /proc.
#define _GNU_SOURCE
#include "processes.h"

#include "clock.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/// The most generations of descendants that a scan follows. A scan that finds more of them fails.
#define DEEPEST_DESCENDANT 8
/// The bit in the flags of /proc/PID/stat that the kernel sets when a thread has begun to exit.
#define PF_EXITING 0x4

/// Reads the beginning of /proc/PID/`name` into `text`, as a string. Returns false if the process is gone.
static bool read_process_file(pid_t pid, const char *name, char *text, size_t size) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", pid, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t count = fd < 0 ? -1 : read(fd, text, size - 1);
    if (fd >= 0) close(fd);
    if (count > 0) text[count] = 0;
    return count > 0;
}

char process_stat(pid_t pid, enum stat_field wanted, uint64_t *value) {
    char text[1024], state = '?';
    *value = 0;
    if (!read_process_file(pid, "stat", text, sizeof text)) return state;
    // The second field is the command name in parentheses. The name may itself contain spaces and
    // parentheses, so the other fields are counted from the last closing parenthesis.
    char *rest = strrchr(text, ')');
    if (rest == NULL || rest[1] == 0) return state;
    state = rest[2];
    for (unsigned field = 2; rest != NULL && field < wanted; field++) rest = strchr(rest + 1, ' ');
    if (rest != NULL) *value = strtoull(rest + 1, NULL, 10);
    return state;
}

void each_child(pid_t parent, void (*act)(pid_t child)) {
    char path[64], chunk[4096];
    snprintf(path, sizeof path, "/proc/%d/task/%d/children", parent, parent);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return;
    pid_t child = 0;
    for (ssize_t count; (count = read(fd, chunk, sizeof chunk)) > 0;) {
        for (ssize_t i = 0; i < count; i++) {
            if (chunk[i] >= '0' && chunk[i] <= '9') {
                child = child * 10 + (chunk[i] - '0');
            } else if (child > 0) {
                act(child);
                child = 0;
            }
        }
    }
    close(fd);
}

/// Whether the process has `signal_number` pending, or its only thread is exiting. The second case is needed
/// because the kernel discards signals to an exiting process, and hundreds of backends can take seconds to
/// exit.
static bool exits_or_has(pid_t pid, int signal_number) {
    char text[4096];
    uint64_t flags;
    // The flags must be read before the number of threads. A thread that is already exiting cannot start
    // another thread, so a count of 1 that is read afterwards stays true.
    process_stat(pid, STAT_FLAGS, &flags);
    if (!read_process_file(pid, "status", text, sizeof text)) return false;
    const char *pending = strstr(text, "\nShdPnd:");
    if (pending != NULL && (strtoull(pending + 8, NULL, 16) >> (signal_number - 1) & 1) != 0) return true;
    return (flags & PF_EXITING) != 0 && strstr(text, "\nThreads:\t1\n") != NULL;
}

bool process_is_doomed(pid_t pid) { return exits_or_has(pid, SIGKILL); }

bool process_is_stopped(pid_t pid) {
    uint64_t flags;
    return process_stat(pid, STAT_FLAGS, &flags) == 'T';
}

bool process_is_halted(pid_t pid) {
    // The process may handle SIGSTOP between the first two checks, and then both are false. The third check
    // covers that case.
    return process_is_stopped(pid) || exits_or_has(pid, SIGSTOP) || process_is_stopped(pid);
}

/// The state of the running `walk_descendants`. It is global because `each_child` passes its callback only a
/// PID.
static struct walk { bool (*holds)(pid_t); int64_t until; uint64_t digest; int depth; bool failed; } walk;

static void visit(pid_t pid) {
    walk.digest = walk.digest * 1000003 + (uint64_t)pid;
    bool ends = walk.depth >= DEEPEST_DESCENDANT || boottime() >= walk.until;
    if (ends || !walk.holds(pid)) walk.failed = true;
    if (ends) return;
    walk.depth++;
    each_child(pid, visit);
    walk.depth--;
}

uint64_t walk_descendants(bool (*holds)(pid_t), int64_t until) {
    walk = (struct walk){.holds = holds, .until = until};
    each_child(getpid(), visit);
    return walk.failed ? 0 : walk.digest;
}
