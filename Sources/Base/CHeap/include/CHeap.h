#ifndef WARREN_CHEAP_H
#define WARREN_CHEAP_H

#include <stddef.h>

/// What the C library's allocator has from the system, in bytes.
struct warren_heap {
    /// Resident or not; 0 where the allocator does not say.
    size_t allocated;
    /// The part of it that is free for the next allocations.
    size_t unused;
};

/// Locks the threads' heaps one by one, each for a walk over its free blocks: not for an event loop.
struct warren_heap warren_measure_heap(void);

#endif
