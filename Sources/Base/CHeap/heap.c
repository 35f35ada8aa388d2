#include "CHeap.h"

#include <malloc.h>

struct warren_heap warren_measure_heap(void) {
#if defined(__GLIBC__) && (__GLIBC__ > 2 || __GLIBC_MINOR__ >= 33)
    // Of all arenas, whatever mallinfo(3) says under BUGS: see the loop over them in glibc's malloc/malloc.c.
    const struct mallinfo2 heap = mallinfo2();
    return (struct warren_heap){.allocated = heap.arena + heap.hblkhd, .unused = heap.fordblks};
#else
    return (struct warren_heap){0};
#endif
}
