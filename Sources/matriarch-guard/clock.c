// Reads the clock against which the guard checks all of its deadlines.
#define _GNU_SOURCE
#include "clock.h"

#include <time.h>

int64_t boottime(void) {
    struct timespec time;
    clock_gettime(CLOCK_BOOTTIME, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}
