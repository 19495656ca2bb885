// Adjusts how the programs are linked and loaded, so that one build also runs on systems with glibc 2.34
// (docs/internals/packaging.md, "Other systems").
#define _GNU_SOURCE
#include <link.h>
#include <math.h>
#include <sys/mman.h>
#include <unistd.h>

/// Replaces glibc's `hypotf`, which the Swift runtime references. glibc 2.35 gave that function a new symbol
/// version, so a program that linked to it would not start with glibc 2.34.
__attribute__((visibility("hidden"))) float hypotf(float x, float y) { return (float)hypotl(x, y); }

/// Releases the memory pages of the relocation table at program start. The dynamic loader has read about a
/// megabyte of relocations, which would otherwise stay resident. Releasing the pages is safe, because the
/// kernel would read them from the executable again if they were needed.
__attribute__((constructor)) static void release_relocations(void) {
    uintptr_t start = 0, size = 0, page = (uintptr_t)getpagesize();
    for (const ElfW(Dyn) *entry = _DYNAMIC; entry->d_tag != DT_NULL; entry++) {
        if (entry->d_tag == DT_RELA) start = entry->d_un.d_ptr;
        if (entry->d_tag == DT_RELASZ) size = entry->d_un.d_val;
    }
    uintptr_t first = (start + page - 1) / page * page, end = (start + size) / page * page;
    if (end > first) madvise((void *)first, end - first, MADV_DONTNEED);
}
