// Starts Postgres as a child of the guard, and shuts it down or kills it.
#pragma once

#include "guard.h"

/// Locks the data directory and starts Postgres. `fields` holds `count` strings. Each string is either the
/// letter 'a' followed by a command-line argument, or the letter 'e' followed by NAME=VALUE for the
/// environment.
refusal postgres_start(struct guard *guard, bool standby, char **fields, int count);
/// Sends the shutdown signal `signal_number` to the postmaster. The guard kills Postgres if it still runs
/// `bound` nanoseconds later. A suspended Postgres is killed at once.
void postgres_stop(struct guard *guard, int signal_number, int64_t bound);
/// Ends the lease, which is the permission to run as a primary, and begins to kill the postmaster and all of
/// its descendants. Later calls of `postgres_settle` finish the kill.
void postgres_kill(struct guard *guard);
/// Reaps the children that have exited, and sends SIGKILL to the processes that remain after a kill or after
/// the postmaster's exit. When no process is left, it unlocks the data directory and notifies the guard's
/// clients.
void postgres_settle(struct guard *guard);
/// Whether Postgres is certainly in recovery: it was started as a standby, and no promotion has begun since.
bool postgres_is_standby(const struct guard *guard);
bool standby_signal_exists(const struct guard *guard);
