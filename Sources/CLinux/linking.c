// What lets one build run with glibc 2.34 (docs/internals/packaging.md, "Other systems").
#define _GNU_SOURCE
#include <link.h>
#include <math.h>
#include <sys/mman.h>
#include <unistd.h>

/// The Swift runtime names this function, which glibc has versioned anew in 2.35.
__attribute__((visibility("hidden"))) float hypotf(float x, float y) { return (float)hypotl(x, y); }

/// The loader has read a megabyte of relocations, which would stay resident. They are part of the file, and
/// would be read from it again.
__attribute__((constructor)) static void release_relocations(void) {
    uintptr_t start = 0, size = 0, page = (uintptr_t)getpagesize();
    for (const ElfW(Dyn) *entry = _DYNAMIC; entry->d_tag != DT_NULL; entry++) {
        if (entry->d_tag == DT_RELA) start = entry->d_un.d_ptr;
        if (entry->d_tag == DT_RELASZ) size = entry->d_un.d_val;
    }
    uintptr_t first = (start + page - 1) / page * page, end = (start + size) / page * page;
    if (end > first) madvise((void *)first, end - first, MADV_DONTNEED);
}
