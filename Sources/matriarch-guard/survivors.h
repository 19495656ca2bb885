// Inspects the Postgres processes that still exist after the guard has sent them SIGKILL.
#pragma once

#include "guard.h"

/// Sets `guard->postgres.doomed` if every remaining process is exiting or has SIGKILL pending, so that none
/// of them can write again. Does nothing unless Postgres is being killed.
void postgres_examine(struct guard *guard);
/// Writes the PID and the state letter of each remaining child of the guard into `text`.
void postgres_survivors(char *text, size_t size);
