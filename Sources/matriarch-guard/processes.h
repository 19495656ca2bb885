// The interface of processes.c.
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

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
