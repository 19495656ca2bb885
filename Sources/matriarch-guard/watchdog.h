// Controls the optional watchdog device, which resets the machine if the guard hangs or dies while Postgres
// may accept writes.
#pragma once

#include "clock.h"
#include "guard.h"

/// The interval between keepalives to the watchdog device.
#define WATCHDOG_PAUSE (100 * MILLISECOND)
/// Tests the configured device when the guard starts. Logs the reason and returns false if the device cannot
/// be used. Returns true if no device is configured.
bool watchdog_check(const struct options *options);
/// Opens the configured device, which starts its timer. The caller MUST do this before it lets Postgres
/// accept writes until `deadline`, or else a hung guard could leave a primary running past that deadline.
/// Does nothing if no device is configured, or if the device is already open.
refusal watchdog_open(struct guard *guard, int64_t deadline);
/// Sends a keepalive when one is due and safe, or closes the device when Postgres can no longer be a primary.
/// Returns false when the device is about to reset the machine: the caller must then kill Postgres, which
/// avoids the reset.
bool watchdog_tend(struct guard *guard);
