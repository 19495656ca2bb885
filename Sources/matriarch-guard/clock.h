// The guard's clock, and the units of its times, which are all counted in nanoseconds.
#pragma once

#include <stdint.h>

#define MILLISECOND INT64_C(1000000)
#define SECOND (1000 * MILLISECOND)

/// Returns the nanoseconds since boot, from CLOCK_BOOTTIME. This clock cannot be set, and it keeps counting
/// while the machine is suspended.
int64_t boottime(void);
