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
// release makes a node too slow. This covers the storage that a thread has recently found shared, and the copies that
// tasks, such as management requests, only read.
static __thread void *shared[256] __attribute__((tls_model("initial-exec")));
static bool storage_classes[1 << 16];

static uintptr_t hash(void *pointer, int bits) { return (uintptr_t)pointer * 0x9E3779B97F4A7C15 >> (64 - bits); }
static bool *is_storage(void *object) { return &storage_classes[hash(*(void **)object, 16)]; }

__attribute__((weak)) extern char _swiftEmptyArrayStorage[];
__attribute__((weak)) METHOD void *swift_task_getCurrent(void);

static void will_release(void *object) {
    // Strings have flags in the top bits, and enums in the bottom ones.
    if (!object || (uintptr_t)object & 0xFF00000000000007 || object == _swiftEmptyArrayStorage) return;
    if (shared[hash(object, 8)] == object || (*is_storage(object) && swift_task_getCurrent())) __tsan_release(object);
}

#define ANNOTATE_RELEASE(function) \
    void function(void *object) { \
        FIND_ORIGINAL(function, #function); \
        will_release(object); \
        original(object); \
    } \
    void function##_n(void *object, uint32_t count) { \
        FIND_ORIGINAL(function##_n, #function "_n"); \
        will_release(object); \
        original(object, count); \
    }

ANNOTATE_RELEASE(swift_release)
ANNOTATE_RELEASE(swift_bridgeObjectRelease)

bool swift_isUniquelyReferenced_nonNull_native(void *object) {
    FIND_ORIGINAL(swift_isUniquelyReferenced_nonNull_native, "swift_isUniquelyReferenced_nonNull_native");
    bool is_unique = original(object);
    if (object == _swiftEmptyArrayStorage) return is_unique;
    if (!*is_storage(object)) *is_storage(object) = true;
    // Storage that is still shared counts too: its copy may soon be the last owner of what it contains.
    __tsan_acquire(object);
    if (!is_unique) {
        shared[hash(object, 8)] = object;
        __tsan_release(object);
    }
    return is_unique;
}
