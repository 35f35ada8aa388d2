// Preloaded into a node: shifts its clocks by the two numbers of nanoseconds in the file CLOCK_SHIFTS, which a test
// may change at any time. The first is added to the time of day. The second is the time that the machine has spent
// suspended, which CLOCK_MONOTONIC does not count.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *shifts;

__attribute__((constructor)) static void map_shifts(void) {
    int file = open(getenv("CLOCK_SHIFTS"), O_RDONLY);
    shifts = mmap(NULL, 2 * sizeof *shifts, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

static struct timespec shifted(struct timespec time, int64_t shift) {
    int64_t nanoseconds = time.tv_sec * 1000000000 + time.tv_nsec + shift;
    return (struct timespec){nanoseconds / 1000000000, nanoseconds % 1000000000};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (result != 0 || !shifts) return result;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) *time = shifted(*time, shifts[0]);
    if (clock == CLOCK_MONOTONIC) *time = shifted(*time, -shifts[1]);
    return 0;
}

// The kernel compares these deadlines with its own clocks.
int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    static int (*real)(sem_t *, const struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "sem_timedwait");
    struct timespec unshifted = shifted(*deadline, -shifts[0]);
    return real(semaphore, &unshifted);
}

int timerfd_settime(int timer, int flags, const struct itimerspec *value, struct itimerspec *old) {
    static int (*real)(int, int, const struct itimerspec *, struct itimerspec *);
    if (!real) real = dlsym(RTLD_NEXT, "timerfd_settime");
    struct itimerspec unshifted = *value;
    if (flags & TFD_TIMER_ABSTIME && value->it_value.tv_sec) unshifted.it_value = shifted(value->it_value, shifts[1]);
    return real(timer, flags, &unshifted, old);
}
