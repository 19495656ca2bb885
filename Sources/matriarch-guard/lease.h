// The rules of the lease, which permits Postgres to run as a primary until a deadline. Each such permission
// has a number, its "epoch". An epoch is "armed" while its permission is in force.
#pragma once

#include "guard.h"

/// Arms `epoch` until `deadline`, or renews it if it is armed already. Refuses a deadline that has passed,
/// and an epoch that has ended or is older than the armed one.
refusal lease_arm(struct lease *lease, uint64_t epoch, int64_t deadline, int64_t now);
/// Extends the armed epoch to `deadline`. An earlier deadline than the current one is ignored.
refusal lease_renew(struct lease *lease, uint64_t epoch, int64_t deadline);
/// Records that Postgres was suspended at the deadline. The epoch cannot be renewed afterwards.
void lease_suspend(struct lease *lease);
/// Ends the armed epoch, if there is one. That epoch can never be armed again.
void lease_disarm(struct lease *lease);
