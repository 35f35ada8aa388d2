#define _GNU_SOURCE
#include "CPlatform.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void close_on_exec(int fd) {
    int flags = fcntl(fd, F_GETFD);
    if (flags >= 0) fcntl(fd, F_SETFD, flags | FD_CLOEXEC);
}

/// Has every descriptor but the standard ones close when this thread replaces the program. The others run on until
/// then, and NIO opens its sockets without FD_CLOEXEC: so this thread takes a table of its own first (close_range(2)).
static void close_with_program(void) {
#ifdef SYS_close_range
    // CLOSE_RANGE_UNSHARE | CLOSE_RANGE_CLOEXEC, since Linux 5.11. Docker's seccomp profile allows this, not unshare.
    if (syscall(SYS_close_range, 3U, ~0U, 2U | 4U) == 0) return;
#endif
    unshare(CLONE_FILES);
    // The limit on descriptors can be a billion, so only the open ones are visited where /proc tells them.
    DIR *open_ones = opendir("/proc/thread-self/fd");
    if (open_ones == NULL) {
        long limit = sysconf(_SC_OPEN_MAX);
        for (int fd = 3; fd < limit; fd++) close_on_exec(fd);
        return;
    }
    for (struct dirent *entry; (entry = readdir(open_ones)) != NULL;) {
        int fd = atoi(entry->d_name);
        if (fd >= 3) close_on_exec(fd);
    }
    closedir(open_ones);
}

void warren_restore_process_name(const char *program) {
    int fd = open("/proc/self/comm", O_RDWR | O_CLOEXEC);
    if (fd < 0) return;
    char name[5];
    if (read(fd, name, sizeof name) == 4 && memcmp(name, "exe\n", 4) == 0) {
        const char *slash = strrchr(program, '/');
        const char *base = slash == NULL ? program : slash + 1;
        (void)!write(fd, base, strlen(base));
    }
    close(fd);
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
