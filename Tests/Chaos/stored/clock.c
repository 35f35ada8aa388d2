// Preloaded into the nodes: moves the time of day by CLOCK_SHIFT seconds, and leaves all other clocks and timers alone.
// Under libfaketime, a task that sleeps can hang.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

static int (*real)(clockid_t, struct timespec *);
static long shift;

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real) {
        shift = getenv("CLOCK_SHIFT") ? atol(getenv("CLOCK_SHIFT")) : 0;
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) time->tv_sec += shift;
    return result;
}
