#define _GNU_SOURCE
#include "CPlatform.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

void warren_condition_wait(warren_condition *condition, pthread_mutex_t *mutex, uint64_t nanoseconds) {
    struct timespec timeout = {nanoseconds / 1000000000, nanoseconds % 1000000000};
    __atomic_add_fetch(&condition->waiters, 1, __ATOMIC_SEQ_CST);
    // A signal after this load makes the kernel refuse the wait, so none is lost.
    uint32_t signals = __atomic_load_n(&condition->signals, __ATOMIC_SEQ_CST);
    pthread_mutex_unlock(mutex);
    syscall(SYS_futex, &condition->signals, FUTEX_WAIT_PRIVATE, signals, &timeout, NULL, 0);
    __atomic_sub_fetch(&condition->waiters, 1, __ATOMIC_SEQ_CST);
    pthread_mutex_lock(mutex);
}

void warren_condition_signal(warren_condition *condition) {
    __atomic_add_fetch(&condition->signals, 1, __ATOMIC_SEQ_CST);
    if (__atomic_load_n(&condition->waiters, __ATOMIC_SEQ_CST) == 0) return;
    syscall(SYS_futex, &condition->signals, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
}
