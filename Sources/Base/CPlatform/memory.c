#define _GNU_SOURCE
#include "CPlatform.h"

#include <link.h>
#include <malloc.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static int release(struct dl_phdr_info *object, size_t size, void *page) {
    (void)size;
    const uintptr_t mask = ~(*(uintptr_t *)page - 1);
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *part = &object->dlpi_phdr[i];
        // What can be written may have been, and the file would not bring that back.
        if (part->p_type != PT_LOAD || (part->p_flags & PF_W) != 0) continue;
        const uintptr_t start = (object->dlpi_addr + part->p_vaddr) & mask;
        const uintptr_t end = object->dlpi_addr + part->p_vaddr + part->p_memsz;
        madvise((void *)start, end - start, MADV_DONTNEED);
    }
    return 0;
}

void warren_release_program(void) {
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    dl_iterate_phdr(release, &page);
}

// Other C libraries give memory back as they see fit.

void warren_keep_free_memory(int much) {
#ifdef __GLIBC__
    // Left to itself glibc stops mapping large blocks with the first one that is freed, and the next ones leave holes in
    // the heap that stay resident.
    static int configured;
    if (!configured) mallopt(M_MMAP_THRESHOLD, 4 << 20);
    configured = 1;
    mallopt(M_TRIM_THRESHOLD, much ? 16 << 20 : 128 << 10);
#else
    (void)much;
#endif
}

void warren_trim_heap(void) {
#ifdef __GLIBC__
    malloc_trim(0);
#endif
}

void warren_trim_thread(void) {
    // glibc looks at the end of a thread's heap when a block of this size is freed, and never else.
    void *volatile block = malloc(128 << 10);
    free(block);
}
