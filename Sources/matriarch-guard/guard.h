// The guard: parent of the postmaster, and the hand that ends it when its right to write is over.
// What it promises is in docs/internals/guard.md. Times are nanoseconds of CLOCK_BOOTTIME.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define CONNECTION_LIMIT 16

struct options {
    const char *runtime_directory, *data_directory, *postgres, *log_file, *watchdog;
    int64_t stop_bound, watchdog_timeout;
    mode_t socket_mode;
};

/// Who may write until when. `epoch` 0: nobody.
struct lease {
    uint64_t epoch;
    int64_t deadline;
    /// The highest epoch that was ever disarmed: it and all before it are over for good.
    uint64_t disarmed;
    /// At the deadline Postgres is stopped within `stop_time`, and killed `suspend_time` later; 0: at once.
    int64_t stop_time, suspend_time;
    /// The epoch is over, but counts as armed until Postgres is killed or a later one wakes it.
    bool suspended;
};

struct suspension {
    int64_t stopped_by, look_at;
    /// What the last walk has seen, and whether two in a row found the same processes halted.
    uint64_t seen;
    bool complete;
};

enum ending { ENDING_NONE, ENDING_STOP, ENDING_KILL };

struct postgres {
    /// 0 is the proof of death: no descendant of this process is left.
    pid_t pid;
    bool reaped, as_standby;
    /// The agent was told that processes outlive the postmaster.
    bool orphans_told;
    uint64_t start_ticks;
    /// standby.signal as it was at the start (-1: none), and the lock on the data directory.
    int signal_fd, lock_fd;
    enum ending ending;
    int64_t stop_at;
    bool has_exited;
    /// Exit status, or minus the signal.
    int exit_code;
    int64_t exited_at, killed_at;
    /// How often its processes were killed, the same ones again while they do not go.
    int kill_rounds;
    /// Processes are left, but none of them will run its own code again.
    bool doomed;
};

struct watchdog {
    /// -1 while the device is closed, and its timer off.
    int fd;
    /// `deadline` is the lease's, and stays when a kill disarms.
    int64_t fed_at, deadline;
};

struct connection {
    int fd;
    uint64_t session;
    /// When a `kill` that waits for its proof is answered at the latest; 0: none waits.
    int64_t kill_answer_by;
};

struct guard {
    struct options options;
    struct lease lease;
    struct postgres postgres;
    struct suspension suspension;
    struct watchdog watchdog;
    struct connection connections[CONNECTION_LIMIT];
    int connection_count, listener, timer, signals, inotify;
    uint64_t newest_session;
    bool terminating;
};

/// Refusals are "word explanation"; NULL is consent.
typedef const char *refusal;

/// When a Postgres that is suspended at the deadline is killed; 0 if it may not be suspended.
int64_t suspension_end(const struct guard *guard);
