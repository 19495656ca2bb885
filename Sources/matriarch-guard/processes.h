// Reads the state of the guard's descendants, which are the Postgres processes, from /proc.
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/// The numbers of fields in /proc/PID/stat, counted from 1 as in proc(5).
enum stat_field { STAT_FLAGS = 9, STAT_START_TICKS = 22 };
/// Returns the state letter from /proc/PID/stat, and stores the field `wanted` in `value`. If the process is
/// gone, it returns '?' and stores 0.
char process_stat(pid_t pid, enum stat_field wanted, uint64_t *value);
/// Whether the process has SIGKILL pending or is exiting, so that it will never run its own code again.
bool process_is_doomed(pid_t pid);
/// Whether a signal such as SIGSTOP has stopped the process.
bool process_is_stopped(pid_t pid);
/// Whether the process is stopped, or will stop or exit before it runs its own code again. For example, a
/// process that waits for a disk in the kernel keeps SIGSTOP pending until that wait ends.
bool process_is_halted(pid_t pid);
/// Calls `act` for every child of `parent`. A child can be missed while children start or exit, so a caller
/// that needs all of them must call this function again.
void each_child(pid_t parent, void (*act)(pid_t child));
/// Calls `holds` for every descendant of the guard, parents first, and returns a hash of their PIDs. Returns
/// 0 if `holds` is false for any of them, if they are nested too deeply, or if the scan is still running at
/// the time `until`.
///
/// A scan can miss a process whose parent exits during the scan. The next scan then returns a different hash,
/// so callers compare the hashes of two scans.
uint64_t walk_descendants(bool (*holds)(pid_t), int64_t until);
