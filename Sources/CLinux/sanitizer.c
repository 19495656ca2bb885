// Prevents false reports from the address and thread sanitizers. Builds without a sanitizer contain none of
// this code.
#include "CLinux.h"

// Suppresses false leak reports for weak references. Swift allocates a side table for a weakly referenced
// object, and stores the table's address in shifted form, so the leak checker finds no pointer to the table.
// An object that really leaks is still reported, through its own allocation.
#if __has_feature(address_sanitizer)
const char *__lsan_default_suppressions(void);
const char *__lsan_default_suppressions(void) { return "leak:formWeakReference\n"; }
#endif

// Replaces the code in which Swift's Mutex waits for a contended lock. The original is in Swift's runtime
// library, where the thread sanitizer cannot observe it. The sanitizer would therefore report a race on any
// data whose lock a thread had to wait for.
#if __has_feature(thread_sanitizer)
#include <stdatomic.h>
#include <stdint.h>
#include <unistd.h>

// This function overrides Synchronization._MutexHandle._lockSlow(_:). It polls instead of waiting in the
// kernel, so the slow path for unlocking is never taken and needs no replacement.
__attribute__((swiftcall)) void clinux_lock_slowly(uint32_t thread, _Atomic uint32_t *owner __attribute__((swift_context)))
    __asm__("$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF");

__attribute__((swiftcall)) void
clinux_lock_slowly(uint32_t thread, _Atomic uint32_t *owner __attribute__((swift_context))) {
    for (uint32_t nobody = 0; !atomic_compare_exchange_strong(owner, &nobody, thread); nobody = 0) usleep(20);
}
#endif
