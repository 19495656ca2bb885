// The clock.
#define _GNU_SOURCE
#include "clock.h"

#include <time.h>

int64_t boottime(void) {
    struct timespec time;
    clock_gettime(CLOCK_BOOTTIME, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}
