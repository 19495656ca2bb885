// The interface of postgres.c.
#pragma once

#include "guard.h"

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
