// Swift's Mutex waits in its runtime library, which the thread sanitizer can't see into: whatever a lock guards that
// somebody had to wait for would be reported as a race. So under the sanitizer, and only there, it waits here.
#include "CLinux.h"

#if __has_feature(thread_sanitizer)
#include <stdatomic.h>
#include <stdint.h>
#include <unistd.h>

// Synchronization._MutexHandle._lockSlow(_:). The kernel never hears of a waiter, so unlocking needs no slow way.
__attribute__((swiftcall)) void clinux_lock_slowly(uint32_t thread, _Atomic uint32_t *owner __attribute__((swift_context)))
    __asm__("$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF");

__attribute__((swiftcall)) void
clinux_lock_slowly(uint32_t thread, _Atomic uint32_t *owner __attribute__((swift_context))) {
    for (uint32_t nobody = 0; !atomic_compare_exchange_strong(owner, &nobody, thread); nobody = 0) usleep(20);
}
#endif
