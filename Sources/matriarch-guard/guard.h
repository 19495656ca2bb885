// The state of the guard, which its other files share.
//
// The guard is the parent process of the postmaster. The agent (matriarchd) "arms" the guard: it permits
// Postgres to run as a primary until a deadline. When the deadline passes, the guard kills or suspends
// Postgres, so that a hung or dead agent cannot cause a split brain. Each permission has a number, its
// "epoch". docs/internals/guard.md lists the guarantees.
//
// All times and durations are in nanoseconds, and points in time are on CLOCK_BOOTTIME.
//
// Each file calls only files that come later in this list: main, socket, suspension, postgres, watchdog,
// survivors, connections, lease, processes, guard, log, clock.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/// The most clients that can be connected to the guard's socket at one time.
#define CONNECTION_LIMIT 16

/// The options from the command line.
struct options {
    /// Paths. `postgres` is the server program, and `watchdog` is the watchdog device. `log_file` and
    /// `watchdog` are NULL when they were not given.
    const char *runtime_directory, *data_directory, *postgres, *log_file, *watchdog;
    /// `stop_bound` is how long Postgres gets to shut down after the guard receives SIGTERM or SIGINT.
    /// `watchdog_timeout` is how long after its last keepalive the watchdog device resets the machine.
    int64_t stop_bound, watchdog_timeout;
    mode_t socket_mode;
};

/// The permission for Postgres to run as a primary.
struct lease {
    /// The number of the permission that is armed, or 0 when Postgres may not be a primary.
    uint64_t epoch;
    /// The time at which the permission expires.
    int64_t deadline;
    /// The highest epoch that has ended. Neither this epoch nor an earlier one can be armed again.
    uint64_t disarmed;
    /// The limits of a suspension. At the deadline all Postgres processes must be stopped with SIGSTOP within
    /// `stop_time`, and they are killed `suspend_time` after the deadline. When `suspend_time` is 0, Postgres
    /// is not suspended but killed at the deadline.
    int64_t stop_time, suspend_time;
    /// Whether Postgres was suspended at the deadline. The epoch has then ended, but it counts as armed until
    /// Postgres is killed or a later epoch is armed, which resumes Postgres.
    bool suspended;
};

/// The progress of a suspension, in which the guard stops all Postgres processes with SIGSTOP.
struct suspension {
    /// `stopped_by` is the time by which all processes must be stopped, or else the guard kills them.
    /// `look_at` is the time of the next scan of the processes.
    int64_t stopped_by, look_at;
    /// The hash of the PIDs that the last scan found while the processes were being stopped, or 0 if that
    /// scan could not confirm that all of them were stopped.
    uint64_t seen;
    /// Whether two consecutive scans found the same processes, none of which could still run.
    bool complete;
};

/// How the guard is terminating Postgres: not at all, by a shutdown request, or with SIGKILL.
enum ending { ENDING_NONE, ENDING_STOP, ENDING_KILL };

/// The Postgres server that the guard started last.
struct postgres {
    /// The PID of the postmaster. It is reset to 0 only when the guard has no descendant left, so 0 proves
    /// that no process of this server runs.
    pid_t pid;
    /// `reaped` is whether the guard has collected the postmaster's exit status, after which another process
    /// may get its PID. `as_standby` is whether Postgres was started as a standby.
    bool reaped, as_standby;
    /// Whether the guard has reported to the agent that the postmaster exited and left processes behind.
    bool orphans_told;
    /// The postmaster's start time in clock ticks since boot. It distinguishes the postmaster from a later
    /// process with the same PID.
    uint64_t start_ticks;
    /// `signal_fd` is the standby.signal file that existed when Postgres was started, or -1 for a primary.
    /// `lock_fd` holds the lock on the data directory.
    int signal_fd, lock_fd;
    enum ending ending;
    /// The time at which a shutdown that has not finished is replaced by a kill.
    int64_t stop_at;
    bool has_exited;
    /// The postmaster's exit status, or the negated number of the signal that terminated it.
    int exit_code;
    /// `exited_at` is when the guard collected the postmaster's exit status. `killed_at` is when the last
    /// process was gone after a kill. Each is 0 until then.
    int64_t exited_at, killed_at;
    /// How many times the guard has sent SIGKILL to the remaining processes. It repeats the signal until all
    /// of them are gone.
    int kill_rounds;
    /// Whether every process that remains after a kill is exiting or has SIGKILL pending, so that none of
    /// them will run Postgres code again.
    bool doomed;
};

/// The watchdog device, which resets the machine unless the guard keeps sending it keepalives.
struct watchdog {
    /// The open device, or -1 while the device is closed and its timer is off.
    int fd;
    /// `fed_at` is the time of the last keepalive. `deadline` is a copy of the lease's deadline, which is
    /// kept after a kill has cleared the lease.
    int64_t fed_at, deadline;
};

/// A client of the guard's socket, usually the agent.
struct connection {
    int fd;
    /// The agent's start time, as the client sent it in its `hello` request, or 0 before that request.
    uint64_t session;
    /// The latest time at which the guard answers this client's `kill` request, even if Postgres processes
    /// remain. It is 0 when no `kill` request is waiting for its answer.
    int64_t kill_answer_by;
};

/// The complete state of the guard.
struct guard {
    struct options options;
    struct lease lease;
    struct postgres postgres;
    struct suspension suspension;
    /// The time at which the guard last checked the lease.
    int64_t checked_at;
    /// After a lease has expired: the time until which Postgres was able to run under it. That is the
    /// deadline, or the guard's last check if the whole machine was frozen at the deadline. It is 0 before
    /// any expiry, and after a new epoch is armed. The agent uses it only to report the downtime.
    int64_t ran_until;
    struct watchdog watchdog;
    struct connection connections[CONNECTION_LIMIT];
    /// The number of `connections` in use, and the file descriptors that the main loop polls.
    int connection_count, listener, timer, signals, inotify;
    /// The highest `session` that any client has sent. Commands from an agent that started earlier are
    /// refused.
    uint64_t newest_session;
    /// Whether the guard has received SIGTERM or SIGINT. It then exits as soon as Postgres is gone.
    bool terminating;
};

/// The reason why a request is refused, or NULL when the request is accepted. The first word is an error code
/// for the agent, and the rest is an explanation for people.
typedef const char *refusal;

/// Returns the time at which Postgres is killed if it is suspended at the lease's deadline. Returns 0 if
/// Postgres may not be suspended: it is not running or is being terminated, the agent has not allowed a
/// suspension, or a watchdog device is configured.
int64_t suspension_end(const struct guard *guard);
