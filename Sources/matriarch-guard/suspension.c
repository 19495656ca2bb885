// Suspends all processes of a primary with SIGSTOP when its lease expires, and resumes them when the agent
// (matriarchd) grants a new lease (docs/internals/suspension.md).
#define _GNU_SOURCE
#include "suspension.h"

#include "clock.h"
#include "connections.h"
#include "lease.h"
#include "log.h"
#include "processes.h"

#include <signal.h>
#include <stdlib.h>

/// How many scans of the processes are scheduled within the time that is allowed for stopping them.
#define STOPPING_WALKS 10
/// The shortest pause between the scans that verify that a suspended Postgres stays stopped.
#define WATCH_PAUSE (50 * MILLISECOND)
/// The most processes that one call of `suspension_wake` resumes.
#define WAKE_BATCH 16

static void stop_one(pid_t pid) { kill(pid, SIGSTOP); }

/// Returns true if the process is stopped, has SIGSTOP pending or is exiting. Otherwise it sends SIGSTOP to
/// the process and returns false.
static bool halt(pid_t pid) {
    if (process_is_halted(pid)) return true;
    stop_one(pid);
    return false;
}

/// The suspended processes that have not been resumed yet, with parents before their children.
static struct { pid_t *pids; size_t count, room; } sleepers;

/// Appends `pid` to `sleepers`. Returns false if there is no memory for it.
static bool note_sleeper(pid_t pid) {
    if (sleepers.count == sleepers.room) {
        pid_t *more = reallocarray(sleepers.pids, sleepers.room + 1024, sizeof *more);
        if (more == NULL) return false;
        sleepers.pids = more;
        sleepers.room += 1024;
    }
    sleepers.pids[sleepers.count++] = pid;
    return true;
}

bool suspension_begin(struct guard *guard) {
    int64_t now = boottime();
    if (now >= suspension_end(guard)) return false;
    stop_one(guard->postgres.pid);
    each_child(guard->postgres.pid, stop_one);
    lease_suspend(&guard->lease);
    guard->suspension = (struct suspension){.stopped_by = now + guard->lease.stop_time, .look_at = now};
    say(4, "suspended Postgres (epoch %lu)", (unsigned long)guard->lease.epoch);
    socket_event(guard, "fenced reason=suspended");
    return true;
}

const char *suspension_tend(struct guard *guard) {
    struct suspension *suspension = &guard->suspension;
    int64_t began = boottime();
    if (began >= suspension_end(guard)) return "suspension-over";
    if (began < suspension->look_at) return NULL;
    if (suspension->complete) {
        if (walk_descendants(halt, suspension_end(guard)) == 0 && boottime() < suspension_end(guard)) return "continued";
        // The pause grows by the duration of the scan. Scanning thousands of processes takes a long time,
        // and the agent needs the CPU for its election.
        int64_t now = boottime();
        suspension->look_at = now + WATCH_PAUSE + (now - began);
        return NULL;
    }
    // A postmaster that has not stopped yet may be in the middle of a fork, and the scan could miss the new
    // child. So a scan counts only if the postmaster was stopped before the scan began.
    bool forks = !process_is_stopped(guard->postgres.pid);
    uint64_t seen = walk_descendants(halt, suspension->stopped_by);
    if (boottime() >= suspension->stopped_by) return "not-stopped";
    if (forks) seen = 0;
    suspension->complete = seen != 0 && seen == suspension->seen;
    suspension->seen = seen;
    int64_t next = began + guard->lease.stop_time / STOPPING_WALKS;
    suspension->look_at = next < suspension->stopped_by ? next : suspension->stopped_by;
    return NULL;
}

refusal suspension_list(struct guard *guard) {
    sleepers.count = 0;
    // The list is complete if this scan finds the same processes as the scan that completed the suspension.
    uint64_t seen = walk_descendants(note_sleeper, INT64_MAX);
    if (seen != 0 && seen == guard->suspension.seen) return NULL;
    // Otherwise a second scan must confirm the first, because a process that is missing from the list
    // would stay stopped forever.
    sleepers.count = 0;
    return seen != 0 && seen == walk_descendants(note_sleeper, INT64_MAX) ? NULL : "unlisted its processes still change";
}

bool suspension_wake(const struct guard *guard) {
    if (guard->lease.epoch == 0 || guard->lease.suspended || guard->postgres.reaped) sleepers.count = 0;
    // Children are resumed before their parents. A stopped parent cannot reap its children, so their PIDs
    // cannot be reused, and SIGCONT cannot reach an unrelated process.
    for (int i = 0; i < WAKE_BATCH && sleepers.count > 0 && boottime() < guard->lease.deadline; i++) {
        kill(sleepers.pids[--sleepers.count], SIGCONT);
    }
    return sleepers.count > 0;
}
