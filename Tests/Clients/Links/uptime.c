// Preloaded into a node: once the file DAY_PASSED exists, the clock of its timers is 25 hours ahead.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (result == 0 && clock == CLOCK_BOOTTIME && access(getenv("DAY_PASSED"), F_OK) == 0) time->tv_sec += 25 * 3600;
    return result;
}
