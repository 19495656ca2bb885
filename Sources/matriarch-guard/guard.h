// The guard: parent of the postmaster, and the hand that ends it when its right to write is over.
// What it promises is in docs/internals/guard.md. Times are nanoseconds of CLOCK_BOOTTIME.
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#define MILLISECOND INT64_C(1000000)
#define SECOND (1000 * MILLISECOND)
#define CONNECTION_LIMIT 16
#define REQUEST_LIMIT 32768
#define ANSWER_LIMIT 1024
/// Separates the arguments and variables of a `start` request.
#define FIELD_SEPARATOR '\x1f'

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

int64_t boottime(void);
/// Writes one line to stderr if that does not block. `priority` is syslog's.
void say(int priority, const char *format, ...) __attribute__((format(printf, 2, 3)));

refusal lease_arm(struct lease *lease, uint64_t epoch, int64_t deadline, int64_t now);
refusal lease_renew(struct lease *lease, uint64_t epoch, int64_t deadline);
void lease_suspend(struct lease *lease);
void lease_disarm(struct lease *lease);

enum stat_field { STAT_FLAGS = 9, STAT_START_TICKS = 22 };
/// State letter and one number of a process from /proc/PID/stat.
char process_stat(pid_t pid, enum stat_field wanted, uint64_t *value);
/// It never returns to user space.
bool process_is_doomed(pid_t pid);
bool process_is_stopped(pid_t pid);
/// It is stopped, or stops or exits before it returns to user space, as one does that waits for a disk.
bool process_is_halted(pid_t pid);
/// Calls `act` with every child of `parent`. One that comes or goes meanwhile may be missed: look again.
void each_child(pid_t parent, void (*act)(pid_t child));
/// A digest of all descendants; 0 unless `holds` of each. A process whose parent ends during a walk may be
/// missed by it, but then the next walk's digest differs. A walk that lasts `until` is broken off, and gives 0.
uint64_t walk_descendants(bool (*holds)(pid_t), int64_t until);

/// When a Postgres that is suspended at the deadline is killed; 0 if it may not be suspended.
int64_t suspension_end(const struct guard *guard);
/// False when Postgres must be killed instead.
bool suspension_begin(struct guard *guard);
/// Stops what still runs. Returns why Postgres must be killed now, or NULL.
const char *suspension_tend(struct guard *guard);
/// Lists the processes, which are woken once a later epoch is armed.
refusal suspension_list(struct guard *guard);
/// Wakes a few of them, and tells whether more are left. Thousands that wake may take the processor for seconds,
/// in which the guard must answer and keep its deadline.
bool suspension_wake(const struct guard *guard);

/// Starts Postgres. `fields`: `count` strings, 'a' + argument or 'e' + NAME=VALUE.
refusal postgres_start(struct guard *guard, bool standby, char **fields, int count);
void postgres_stop(struct guard *guard, int signal_number, int64_t bound);
/// Begins to end Postgres with all its descendants, and disarms; `postgres_settle` goes on with it.
void postgres_kill(struct guard *guard);
/// Reaps, goes on killing, and notices the proof of death.
void postgres_settle(struct guard *guard);
/// Whether Postgres is certainly in recovery: started as a standby, and never promoted since.
bool postgres_is_standby(const struct guard *guard);
bool standby_signal_exists(const struct guard *guard);
/// Looks whether every process that a kill has left exits or has SIGKILL pending, and notes that in `doomed`.
void postgres_examine(struct guard *guard);
/// Names the processes that a kill has not ended yet.
void postgres_survivors(char *text, size_t size);

#define WATCHDOG_PAUSE (100 * MILLISECOND)
/// Tries the device, if there is one, and says why it can't be used.
bool watchdog_check(const struct options *options);
/// Starts the timer, if there is a device. MUST come before Postgres may write until `deadline`.
refusal watchdog_open(struct guard *guard, int64_t deadline);
/// Feeds or closes the device. False when Postgres must be killed now, to spare the machine a reset.
bool watchdog_tend(struct guard *guard);

/// Ends what is over (lease, stop, standby without its signal file). MUST run before every request is
/// looked at.
void enforce(struct guard *guard);

void socket_open(struct guard *guard);
void socket_accept(struct guard *guard);
void socket_receive(struct guard *guard, struct connection *connection);
/// Tells every connection "EVENT `what` state".
void socket_event(struct guard *guard, const char *what);
/// Answers the kills that wait, as far as they are done or have waited long enough.
void socket_answer_kills(struct guard *guard);
