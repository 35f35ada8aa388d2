// Tells the thread sanitizer about synchronization inside the Swift runtime, which is not instrumented. Suppressing the
// resulting reports instead would hide real races in the same functions. Tests/sanitized-storm preloads this library.
#define _GNU_SOURCE
#include <assert.h>
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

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
// release makes a node too slow. This covers the storage that a thread has recently found shared, and the copies of the
// topology that management requests only read.
#define THREAD_LOCAL __thread __attribute__((tls_model("initial-exec")))
static THREAD_LOCAL void *shared[256];
static THREAD_LOCAL bool changes_topology;
static void *topology_class, *tree_node_class;

static void **slot(void *object) { return &shared[(uintptr_t)object * 0x9E3779B97F4A7C15 >> 56]; }
static bool is_topology(void *object) { return *(void **)object == topology_class; }
// A reader may keep only the trees of its copy. The second word of a class is its superclass.
static bool is_tree_node(void *object) { return tree_node_class && (*(void ***)object)[1] == tree_node_class; }

__attribute__((weak)) extern char _swiftEmptyArrayStorage[];
__attribute__((weak)) METHOD void *swift_getTypeByMangledNameInContext(const char *, uintptr_t, void *, void *);

static void *find_class(const char *name) {
    void *class = swift_getTypeByMangledNameInContext(name, strlen(name), 0, 0);
    assert(class);
    return class;
}

void swift_release(void *object) {
    FIND_ORIGINAL(swift_release, "swift_release");
    if ((intptr_t)object > 0) {
        if (*slot(object) == object) __tsan_release(object);
        if (!changes_topology && (is_topology(object) || is_tree_node(object))) __tsan_release(&topology_class);
    }
    original(object);
}

bool swift_isUniquelyReferenced_nonNull_native(void *object) {
    FIND_ORIGINAL(swift_isUniquelyReferenced_nonNull_native, "swift_isUniquelyReferenced_nonNull_native");
    if (!topology_class) {
        topology_class = find_class("8TopologyAAV3BoxC");
        tree_node_class = find_class("s13ManagedBufferCy19HashTreeCollections15_HashNodeHeaderVAC12_RawHashNodeVG");
    }
    bool is_unique = original(object);
    if (is_unique) {
        __tsan_acquire(object);
    } else if (object != _swiftEmptyArrayStorage) {
        __tsan_release(object);
        *slot(object) = object;
    }
    if (is_topology(object)) {
        changes_topology = true;
        __tsan_acquire(&topology_class);
    }
    return is_unique;
}
