// The rules of the lease, which permits Postgres to run as a primary until a deadline. Each such permission
// has a number, its "epoch". This file only changes `struct lease`: it reads no clock and signals no process.
#include "lease.h"

refusal lease_arm(struct lease *lease, uint64_t epoch, int64_t deadline, int64_t now) {
    if (deadline == 0) return "forever a lease without end is not supported";
    if (deadline <= now) return "late the deadline is not ahead";
    if (epoch == 0) return "epoch epochs begin at 1";
    if (epoch < lease->epoch) return "stale a newer epoch is armed";
    if (epoch <= lease->disarmed) return "over this epoch or a later one was disarmed";
    if (epoch == lease->epoch) return lease_renew(lease, epoch, deadline);
    lease->epoch = epoch;
    lease->deadline = deadline;
    lease->suspended = false;
    return NULL;
}

refusal lease_renew(struct lease *lease, uint64_t epoch, int64_t deadline) {
    if (lease->epoch == 0) return "unarmed no epoch is armed";
    if (epoch != lease->epoch) return "stale another epoch is armed";
    if (lease->suspended) return "over only a later epoch wakes a suspended Postgres";
    if (deadline > lease->deadline) lease->deadline = deadline;
    return NULL;
}

void lease_suspend(struct lease *lease) {
    lease->disarmed = lease->epoch;
    lease->suspended = true;
}

void lease_disarm(struct lease *lease) {
    if (lease->epoch > lease->disarmed) lease->disarmed = lease->epoch;
    *lease = (struct lease){.disarmed = lease->disarmed};
}
