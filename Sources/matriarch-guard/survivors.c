// Inspects the Postgres processes that still exist after the guard has sent them SIGKILL, for example because
// they wait for a hung disk.
#define _GNU_SOURCE
#include "survivors.h"

#include "processes.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

void postgres_examine(struct guard *guard) {
    if (guard->postgres.pid == 0 || guard->postgres.ending != ENDING_KILL) return;
    // One scan can miss a process whose parent exits meanwhile, so two scans must find the same processes.
    uint64_t seen = walk_descendants(process_is_doomed, INT64_MAX);
    if (seen != 0 && seen == walk_descendants(process_is_doomed, INT64_MAX)) guard->postgres.doomed = true;
}

/// The buffer that `note_survivor` appends to. It is global because `each_child` passes its callback only a
/// PID.
static char *survivors_text;
static size_t survivors_size;

static void note_survivor(pid_t pid) {
    uint64_t ticks;
    size_t used = strlen(survivors_text);
    char state = process_stat(pid, STAT_START_TICKS, &ticks);
    snprintf(survivors_text + used, survivors_size - used, " %d(%c)", pid, state);
}

void postgres_survivors(char *text, size_t size) {
    snprintf(text, size, "still there:");
    survivors_text = text;
    survivors_size = size;
    each_child(getpid(), note_survivor);
}
