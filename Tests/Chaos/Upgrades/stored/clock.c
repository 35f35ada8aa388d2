// Preloaded into the nodes: moves the time of day by CLOCK_SHIFT seconds, and leaves all other clocks and timers alone.
// Under libfaketime, a task that sleeps can hang.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>

static long shift(void) {
    static long seconds;
    if (!seconds) seconds = atol(getenv("CLOCK_SHIFT"));
    return seconds;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) time->tv_sec += shift();
    return result;
}

// The kernel compares the deadline with the true time. With one in the past, Dispatch's idle threads would end at once.
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    static int (*real)(sem_t *, const struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "sem_timedwait");
    return real(semaphore, &(struct timespec){deadline->tv_sec - shift(), deadline->tv_nsec});
}
