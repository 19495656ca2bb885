// The interface of survivors.c.
#pragma once

#include "guard.h"

/// Looks whether every process that a kill has left exits or has SIGKILL pending, and notes that in `doomed`.
void postgres_examine(struct guard *guard);
/// Names the processes that a kill has not ended yet.
void postgres_survivors(char *text, size_t size);
