// Stopping all processes of a primary at the deadline, and waking them (docs/internals/suspension.md).
#define _GNU_SOURCE
#include "suspension.h"

#include "clock.h"
#include "connections.h"
#include "lease.h"
#include "log.h"
#include "processes.h"

#include <signal.h>
#include <stdlib.h>

#define STOPPING_WALKS 10
#define WATCH_PAUSE (50 * MILLISECOND)
#define WAKE_BATCH 16

static void stop_one(pid_t pid) { kill(pid, SIGSTOP); }

static bool halt(pid_t pid) {
    if (process_is_halted(pid)) return true;
    stop_one(pid);
    return false;
}

/// The processes that are still to be woken, parents before their children.
static struct { pid_t *pids; size_t count, room; } sleepers;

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
        // Thousands of processes take long to walk, and the agent needs the processor for its election.
        int64_t now = boottime();
        suspension->look_at = now + WATCH_PAUSE + (now - began);
        return NULL;
    }
    // A postmaster whose signal is still pending may be in a fork.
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
    uint64_t seen = walk_descendants(note_sleeper, INT64_MAX);
    if (seen != 0 && seen == guard->suspension.seen) return NULL;
    // A process that this walk has missed would stay stopped for ever.
    sleepers.count = 0;
    return seen != 0 && seen == walk_descendants(note_sleeper, INT64_MAX) ? NULL : "unlisted its processes still change";
}

bool suspension_wake(const struct guard *guard) {
    if (guard->lease.epoch == 0 || guard->lease.suspended || guard->postgres.reaped) sleepers.count = 0;
    // Children first: a stopped parent reaps none, so their numbers stay theirs.
    for (int i = 0; i < WAKE_BATCH && sleepers.count > 0 && boottime() < guard->lease.deadline; i++) {
        kill(sleepers.pids[--sleepers.count], SIGCONT);
    }
    return sleepers.count > 0;
}
