// Tells the thread sanitizer about synchronization inside the Swift runtime, which is not instrumented. Suppressing the
// resulting reports instead would hide real races in the same functions. Tests/sanitized-storm preloads this library.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>

// Weak, because the scripts that start the nodes load this library too.
__attribute__((weak)) void __tsan_acquire(void *address);
__attribute__((weak)) void __tsan_release(void *address);

#define FIND_ORIGINAL(function, symbol) \
    static __typeof__(function) *original; \
    if (!original) original = dlsym(RTLD_NEXT, symbol)

// A contended Mutex is handed over outside the inlined code.
#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define METHOD __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

METHOD void lock_slow(uint32_t thread, SELF void *mutex) __asm__(LOCK);
METHOD void lock_slow(uint32_t thread, SELF void *mutex) {
    FIND_ORIGINAL(lock_slow, LOCK);
    original(thread, mutex);
    __tsan_acquire(mutex);
}

METHOD void unlock_slow(SELF void *mutex) __asm__(UNLOCK);
METHOD void unlock_slow(SELF void *mutex) {
    FIND_ORIGINAL(unlock_slow, UNLOCK);
    __tsan_release(mutex);
    original(mutex);
}

// Copy on write: the last owner changes storage in place only after all others have released it. Annotating every
// release makes a node too slow, so this covers the storage that a thread has recently found shared.
static __thread void *shared[256] __attribute__((tls_model("initial-exec")));
static void **slot(void *object) { return &shared[(uintptr_t)object * 0x9E3779B97F4A7C15 >> 56]; }

void swift_release(void *object) {
    FIND_ORIGINAL(swift_release, "swift_release");
    if (object && *slot(object) == object) __tsan_release(object);
    original(object);
}

bool swift_isUniquelyReferenced_nonNull_native(void *object) {
    FIND_ORIGINAL(swift_isUniquelyReferenced_nonNull_native, "swift_isUniquelyReferenced_nonNull_native");
    bool is_unique = original(object);
    if (is_unique) __tsan_acquire(object);
    else *slot(object) = object;
    return is_unique;
}
