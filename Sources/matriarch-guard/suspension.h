// The interface of suspension.c.
#pragma once

#include "guard.h"

/// False when Postgres must be killed instead.
bool suspension_begin(struct guard *guard);
/// Stops what still runs. Returns why Postgres must be killed now, or NULL.
const char *suspension_tend(struct guard *guard);
/// Lists the processes, which are woken once a later epoch is armed.
refusal suspension_list(struct guard *guard);
/// Wakes a few of them, and tells whether more are left. Thousands that wake may take the processor for seconds,
/// in which the guard must answer and keep its deadline.
bool suspension_wake(const struct guard *guard);
