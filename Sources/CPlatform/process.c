#define _GNU_SOURCE
#include "CPlatform.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

/// Has every descriptor but the standard ones close when this thread replaces the program. The others run on until
/// then, and NIO opens its sockets without FD_CLOEXEC: so this thread takes a table of its own first (close_range(2)).
static void close_with_program(void) {
#ifdef SYS_close_range
    // CLOSE_RANGE_UNSHARE | CLOSE_RANGE_CLOEXEC, since Linux 5.11. Docker's seccomp profile allows this, not unshare.
    if (syscall(SYS_close_range, 3U, ~0U, 2U | 4U) == 0) return;
#endif
    unshare(CLONE_FILES);
    long limit = sysconf(_SC_OPEN_MAX);
    for (int fd = 3; fd < limit; fd++) {
        int flags = fcntl(fd, F_GETFD);
        if (flags >= 0) fcntl(fd, F_SETFD, flags | FD_CLOEXEC);
    }
}

int warren_execute(const char *program, char *const *arguments) {
    close_with_program();
    // The new program would inherit this thread's blocked signals.
    sigset_t none;
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    execv(program, arguments);
    return errno;
}
