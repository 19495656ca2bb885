// Suspends a primary with SIGSTOP when its lease expires, instead of killing it, and resumes it when the
// agent (matriarchd) grants a new lease (docs/internals/suspension.md).
#pragma once

#include "guard.h"

/// Sends SIGSTOP to the postmaster and its children, and marks the lease as suspended. Returns false if no
/// suspension is allowed or its time is already over. The caller must then kill Postgres.
bool suspension_begin(struct guard *guard);
/// Checks the suspended processes when a check is due, and sends SIGSTOP to any that still runs. Returns the
/// reason why Postgres must be killed now, or NULL if the suspension may continue.
const char *suspension_tend(struct guard *guard);
/// Records the suspended processes, so that `suspension_wake` can resume them once the new lease is in force.
/// Refuses if it cannot get a complete list.
refusal suspension_list(struct guard *guard);
/// Sends SIGCONT to a few of the recorded processes, and returns whether more are left. Thousands of
/// processes that resume at once can occupy the CPU for seconds, and the guard must still answer requests and
/// enforce its deadline during that time.
bool suspension_wake(const struct guard *guard);
