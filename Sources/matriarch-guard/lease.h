// The interface of lease.c.
#pragma once

#include "guard.h"

refusal lease_arm(struct lease *lease, uint64_t epoch, int64_t deadline, int64_t now);
refusal lease_renew(struct lease *lease, uint64_t epoch, int64_t deadline);
void lease_suspend(struct lease *lease);
void lease_disarm(struct lease *lease);
