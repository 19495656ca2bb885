// The interface of watchdog.c.
#pragma once

#include "clock.h"
#include "guard.h"

#define WATCHDOG_PAUSE (100 * MILLISECOND)
/// Tries the device, if there is one, and says why it can't be used.
bool watchdog_check(const struct options *options);
/// Starts the timer, if there is a device. MUST come before Postgres may write until `deadline`.
refusal watchdog_open(struct guard *guard, int64_t deadline);
/// Feeds or closes the device. False when Postgres must be killed now, to spare the machine a reset.
bool watchdog_tend(struct guard *guard);
