// Values that are computed from the guard's state alone, and that several of its files need.
#include "guard.h"

int64_t suspension_end(const struct guard *guard) {
    const struct postgres *postgres = &guard->postgres;
    bool runs = postgres->pid != 0 && !postgres->reaped && postgres->ending == ENDING_NONE;
    bool allowed = guard->lease.suspend_time != 0 && guard->options.watchdog == NULL;
    return runs && allowed ? guard->lease.deadline + guard->lease.suspend_time : 0;
}
