// Preloaded into a node: the thread that comes to the place GATE_AT waits there until whoever opens the FIFO GATE has
// closed it again. Without the FIFO it goes on.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void pass(const char *place) {
    const char *wanted = getenv("GATE_AT"), *path = getenv("GATE");
    if (!wanted || !path || strcmp(place, wanted) != 0) return;
    int gate = open(path, O_RDONLY | O_CLOEXEC);
    if (gate < 0) return;
    char byte;
    while (read(gate, &byte, 1) != 0) continue;
    close(gate);
}

/// The place is the program's path.
int execv(const char *path, char *const arguments[]) {
    pass(path);
    int (*next)(const char *, char *const[]) = dlsym(RTLD_NEXT, "execv");
    return next(path, arguments);
}

/// The place is the file's new name.
int renameat(int from, const char *name, int to, const char *new_name) {
    pass(new_name);
    int (*next)(int, const char *, int, const char *) = dlsym(RTLD_NEXT, "renameat");
    return next(from, name, to, new_name);
}
