// What the sanitizers need to judge rightly; nothing of it is in any other build.
#include "CLinux.h"

// An object that is referred to weakly gets a side table, whose address it keeps shifted: the search for leaks finds no
// pointer to it. An object that is really lost is still reported, as itself.
#if __has_feature(address_sanitizer)
const char *__lsan_default_suppressions(void);
const char *__lsan_default_suppressions(void) { return "leak:formWeakReference\n"; }
#endif

// Swift's Mutex waits in its runtime library, which the thread sanitizer can't see into: whatever a lock guards that
// somebody had to wait for would be reported as a race. So it waits here.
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
